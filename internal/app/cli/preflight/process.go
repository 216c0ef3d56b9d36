// SPDX-License-Identifier: Apache-2.0

package preflight

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/service"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/sysinfo"
	"lateral/internal/redis/setting"
)

// This file checks running services. It reads the arguments, environment, working directory and
// user of their processes from /proc.

// unitOf returns the packaged unit that runs a process. It reports false if there is none, or if
// the operator has modified the unit.
func unitOf(pid int) (systemdUnit, bool) {
	group, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	u, ok := unitAt(string(group))
	return u, ok && u.installed() && u.alteredBy() == ""
}

// launchSpecOf returns how a process was started. It reports false if the process is not lateral
// run, or if its environment is unreadable because it belongs to another user.
func (f Finder) launchSpecOf(pid int) (launchSpec, bool) {
	proc := fmt.Sprintf("/proc/%d/", pid)
	args, env := procList(proc+"cmdline"), procList(proc+"environ")
	if len(args) < 2 || args[1] != "run" || len(env) == 0 {
		return launchSpec{dir: proc + "cwd", env: Variables(os.Environ())}, false
	}
	if slices.ContainsFunc(args, func(arg string) bool { return strings.Contains(arg, "*") }) {
		args = f.unmasked(pid, args)
	}
	return launchSpec{origin: "lateral run", args: args[2:], env: Variables(env), dir: proc + "cwd", account: accountOf(proc)}, true
}

// unmasked asks a service for its command line, because it replaces the secrets in /proc with
// asterisks. It returns shown if the service does not answer.
func (f Finder) unmasked(pid int, shown []string) []string {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	clients, _ := web.Discover(f.Locator.Dir()) // a missing directory means no running service
	for _, c := range clients {
		if owner, _ := sysinfo.ProbeUnixSocket(c.Socket); owner != pid {
			continue
		}
		defer c.Close()
		if args, err := web.CommandLine(ctx, c); err == nil && len(args) == len(shown) {
			return args
		}
	}
	return shown
}

// procList reads a /proc file of NUL-terminated strings. It returns nil if the file cannot be read.
func procList(path string) []string {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
}

// accountOf returns the user of a process, or nil if that is the current user or is unknown.
func accountOf(proc string) *Account {
	status, _ := os.ReadFile(proc + "status")
	_, ids, _ := strings.Cut(string(status), "\nUid:")
	var uid int
	if _, err := fmt.Sscan(ids, &uid); err != nil || uid == os.Geteuid() {
		return nil
	}
	return lookupID(uid)
}

// launchSpecAtSocket returns how the process behind a control socket was started. It reports false
// for a process in another container, where the same paths refer to different files.
func (f Finder) launchSpecAtSocket(c *web.Client) (launchSpec, bool) {
	pid, _ := sysinfo.ProbeUnixSocket(c.Socket)
	s, ok := f.launchSpecOf(pid)
	return s, ok && sameFile(fmt.Sprintf("/proc/%d/root", pid), "/")
}

func sameFile(a, b string) bool {
	first, err := os.Stat(a)
	second, err2 := os.Stat(b)
	return err == nil && err2 == nil && os.SameFile(first, second)
}

// OfHost returns the services of this host. Services that are running without the package are
// returned as they would start again. The LATERAL_* variables of this process override the
// services' own variables, so that the user can try out a change. If the package is in use or no
// service is running, OfHost falls back to Default.
func (f Finder) OfHost() []Service {
	if f.packaged() {
		return f.Default()
	}
	var list []Service
	var files []string
	clients, _ := web.Discover(f.Locator.Dir()) // a missing directory means no running service
	for _, c := range clients {
		s, ok := f.launchSpecAtSocket(c)
		if !ok {
			continue
		}
		list = append(list, f.resolve(s.withOwnVariables()))
		files = append(files, list[len(list)-1].Files...)
	}
	// A cache.ccf in the working directory that no running service uses takes precedence.
	isHere := func(path string) bool { return sameFile(path, "cache.ccf") }
	if len(list) == 0 || (isFile("cache.ccf") && !slices.ContainsFunc(files, isHere)) {
		return f.Default()
	}
	return addListenerConflicts(list)
}

// withOwnVariables returns s with the LATERAL_* variables of this process added.
func (s launchSpec) withOwnVariables() launchSpec {
	for name, value := range Variables(os.Environ()) {
		if strings.HasPrefix(name, "LATERAL_") {
			s.env[name] = value
		}
	}
	return s
}

// AtSocket returns the service behind the control socket of c. If c is nil, it returns the service
// that the package or lateral run would start. It reports false if the service's flags cannot be
// determined.
func (f Finder) AtSocket(c *web.Client) (Service, bool) {
	if c != nil {
		if s, ok := f.launchSpecAtSocket(c); ok {
			return f.resolve(s), true
		}
	}
	if f.packaged() {
		return f.resolveUnit(defaultUnit()), true
	}
	if c != nil {
		return Service{}, false
	}
	return f.Default()[0], true
}

// Running returns the Service for a running node, given the absolute paths of its files. A systemd
// unit is returned as it would start the next time.
func (f Finder) Running(st *cache.Status, files []string) Service {
	if u, ok := unitOf(st.PID); ok {
		return f.resolveUnit(u)
	}
	// Use the process's real flags if they can be read, and otherwise only its name and files.
	s, known := f.launchSpecOf(st.PID)
	o := &service.Options{Service: st.Service, Config: files}
	if given, err := f.Parse(s.args, s.env); known && err == nil {
		o = given
		// Make the paths absolute, so that the paths in findings are valid from this command's
		// directory.
		dir, _ := os.Readlink(s.dir)
		for i, path := range o.Config {
			if !filepath.IsAbs(path) {
				o.Config[i] = filepath.Join(dir, path)
			}
		}
	}
	f.addDefines(o)
	found := Service{Service: ccf.Service{Name: st.Service}, Files: files}
	_ = s.runAs(func() { // errors in the files end up in Config's findings
		if plan, _ := o.Resolve(); plan != nil {
			found.Config, found.Settings = plan.Config, o.Settings(plan)
		}
		if setting.OffersFailover(found.Settings) { // the firewall must admit clients from other hosts
			found.Listeners = s.listenersOf(o)
		}
	})
	if found.Config == nil {
		return f.resolveFiles(ccffiles.Set{Service: st.Service, Files: files})
	}
	return found
}
