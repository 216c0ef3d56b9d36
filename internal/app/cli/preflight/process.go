// SPDX-License-Identifier: Apache-2.0

package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/app/ccffiles"
	"lateral/internal/app/service"
	"lateral/internal/ops/sysinfo"
	"lateral/web"
)

// A service that runs is judged by the arguments, variables, directory and user of its process.

// unitOf returns the unit of the package that runs a process, unless the operator has changed that unit.
func unitOf(pid int) (systemdUnit, bool) {
	group, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	u, ok := unitAt(string(group))
	return u, ok && u.installed() && u.alteredBy() == ""
}

// launchSpecOf returns false if a process is no lateral run, or is another user's.
func launchSpecOf(pid int) (launchSpec, bool) {
	proc := fmt.Sprintf("/proc/%d/", pid)
	args, env := procList(proc+"cmdline"), procList(proc+"environ")
	if len(args) < 2 || args[1] != "run" || len(env) == 0 {
		return launchSpec{dir: proc + "cwd", env: Variables(os.Environ())}, false
	}
	return launchSpec{origin: "lateral run", args: args[2:], env: Variables(env), dir: proc + "cwd", account: accountOf(proc)}, true
}

// procList reads a file of /proc with strings that end in NUL. It returns none if that is not allowed.
func procList(path string) []string {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
}

// accountOf returns the user of a process, or nil if that is the present one.
func accountOf(proc string) *Account {
	status, _ := os.ReadFile(proc + "status")
	_, ids, _ := strings.Cut(string(status), "\nUid:")
	var uid int
	if _, err := fmt.Sscan(ids, &uid); err != nil || uid == os.Geteuid() {
		return nil
	}
	return lookupID(uid)
}

// launchSpecAtSocket is launchSpecOf for the process at a socket. One in another container has other files at the same paths.
func launchSpecAtSocket(c *web.Client) (launchSpec, bool) {
	pid, _ := sysinfo.Knock(c.Socket)
	s, ok := launchSpecOf(pid)
	return s, ok && sameFile(fmt.Sprintf("/proc/%d/root", pid), "/")
}

func sameFile(a, b string) bool {
	first, err := os.Stat(a)
	second, err2 := os.Stat(b)
	return err == nil && err2 == nil && os.SameFile(first, second)
}

// OfHost is Default, but services that run without the package are returned as they would start again. The variables of
// Lateral that this process has count for them too, so that a change can be tried.
func (f Finder) OfHost() []Service {
	if f.packaged() {
		return f.Default()
	}
	var list []Service
	var files []string
	clients, _ := web.Discover(f.Locator.Dir()) // without the directory none runs
	for _, c := range clients {
		s, ok := launchSpecAtSocket(c)
		if !ok {
			continue
		}
		for name, value := range Variables(os.Environ()) {
			if strings.HasPrefix(name, "LATERAL_") {
				s.env[name] = value
			}
		}
		list = append(list, f.resolve(s))
		files = append(files, list[len(list)-1].Files...)
	}
	isHere := func(path string) bool { return sameFile(path, "cache.ccf") }
	if len(list) == 0 || (isFile("cache.ccf") && !slices.ContainsFunc(files, isHere)) {
		return f.Default()
	}
	return addListenerConflicts(list)
}

// Behind returns the service at a socket, or without a socket the one that lateral run or the package would start.
func (f Finder) Behind(c *web.Client) (Service, bool) {
	if c != nil {
		if s, ok := launchSpecAtSocket(c); ok {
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

// Running returns a service that runs, given the absolute names of its files. One that is a unit is
// returned as it will start the next time.
func (f Finder) Running(st *cache.Status, files []string) Service {
	if u, ok := unitOf(st.PID); ok {
		return f.resolveUnit(u)
	}
	s, known := launchSpecOf(st.PID)
	o := &service.Options{Service: st.Service, Config: files}
	if given, err := f.Parse(s.args, s.env); known && err == nil {
		o = given
		dir, _ := os.Readlink(s.dir) // findings name files by paths that work from here
		for i, path := range o.Config {
			if !filepath.IsAbs(path) {
				o.Config[i] = filepath.Join(dir, path)
			}
		}
	}
	f.addDefines(o)
	found := Service{Service: ccf.Service{Name: st.Service}, Files: files}
	_ = s.runAs(func() { // the errors of the files are among the findings of Config
		if plan, _ := o.Resolve(); plan != nil {
			found.Config = plan.Config
		}
	})
	if found.Config == nil {
		return f.resolveFiles(ccffiles.Set{Service: st.Service, Files: files})
	}
	return found
}
