// SPDX-License-Identifier: Apache-2.0

//go:build ci

package mistakes

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lateral/internal/ops/doctor"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/program"
)

func TestMain(m *testing.M) {
	lab.OverlapWaits()
	os.Exit(m.Run())
}

// realHosts are two hosts that run lateral, and a third for clients.
type realHosts struct {
	*lab.Lab
	t        *testing.T
	binary   string
	sockets  string // a short path, as unix sockets need
	services [2][]*lab.Proc
}

func newRealHosts(t *testing.T) *realHosts {
	r := &realHosts{t: t, binary: program.Build(t)}
	var err error
	r.sockets, err = os.MkdirTemp("", "run")
	r.check(err)
	t.Cleanup(func() { os.RemoveAll(r.sockets) })
	r.Lab = lab.New(t, lab.Options{Hosts: 3})
	return r
}

func (r *realHosts) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *realHosts) write(host int, name, text string) {
	path := filepath.Join(r.Hosts[host].Dir, name)
	r.check(os.MkdirAll(filepath.Dir(path), 0o700))
	r.check(os.WriteFile(path, []byte(text), 0o600))
}

func (r *realHosts) runtimeDir(host int) string { return filepath.Join(r.sockets, fmt.Sprint(host)) }

func (r *realHosts) environment(host int) []string {
	home := r.Hosts[host].Dir
	return []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home, "CONFIGURATION_DIRECTORY=" + home + "/etc", "LATERAL_RUNTIME_DIR=" + r.runtimeDir(host)}
}

// lateral runs a command, and returns its standard output.
func (r *realHosts) lateral(host int, args ...string) ([]byte, error) {
	cmd := r.Hosts[host].Command(r.binary, args...)
	cmd.Env = r.environment(host)
	out, err := cmd.Output()
	if exit, failed := errors.AsType[*exec.ExitError](err); failed {
		err = fmt.Errorf("lateral %s: %w: %s", args[0], err, exit.Stderr)
	}
	return out, err
}

// run starts a service, and waits until it has opened its socket or has refused to start.
func (r *realHosts) run(host int, service string, args ...string) (socket string) {
	cmd := exec.Command(r.binary, append([]string{"run"}, args...)...)
	cmd.Env = r.environment(host)
	p, err := r.Hosts[host].StartCmd(cmd)
	r.check(err)
	r.services[host] = append(r.services[host], p)
	socket = filepath.Join(r.runtimeDir(host), service+".sock")
	lab.Eventually(r.t, lab.MaxWait, func() error {
		if hasExited(p) {
			return nil
		}
		_, err := os.Stat(socket)
		return err
	})
	return socket
}

func hasExited(p *lab.Proc) bool { return !errors.Is(p.Wait(time.Millisecond), lab.ErrRunning) }

func (r *realHosts) status() (healthy bool, text string) {
	for _, p := range r.services[1] {
		if hasExited(p) {
			return false, strings.Join(p.Lines(), "\n")
		}
	}
	healthy = true
	for host := range 2 {
		var st health.Status
		out, err := r.lateral(host, "status", "--json")
		healthy = healthy && err == nil
		if json.Unmarshal(out, &st) == nil {
			text += describe(st.Problems) + describe(st.Warnings)
		}
	}
	return healthy, text
}

// doctor returns the problems that the doctor shows on the second host. It leaves out the missing
// secret, whose finding mentions every port.
func (r *realHosts) doctor() (text string) {
	var report doctor.Report
	out, _ := r.lateral(1, "doctor", "--json")
	_ = json.Unmarshal(out, &report) // invalid output counts as no findings
	for _, f := range report.Findings {
		if f.Severity != doctor.Ok && f.Because == "" && f.Check != "security" {
			text += fmt.Sprintln(f.Check, f.Saw, f.Run, f.Do)
		}
	}
	return text
}

func (r *realHosts) stopFirstHost() {
	for _, p := range r.services[0] {
		p.Kill()
	}
}

// A port is a row of lateral ports.
type port struct {
	Protocol, Use string
	Port          int
}

func (p port) String() string { return fmt.Sprint(p.Protocol, " ", p.Port) }

// ports returns the distinct ports that lateral ports lists for the given directories of the first host.
func (r *realHosts) ports(dirs ...string) map[port]bool {
	out, err := r.lateral(0, append([]string{"ports", "--json"}, dirs...)...)
	r.check(err)
	var list []port
	r.check(json.Unmarshal(out, &list))
	distinct := map[port]bool{}
	for _, p := range list {
		distinct[p] = true
	}
	if len(distinct) < 4 {
		r.t.Fatalf("lateral ports lists %v, want at least four ports", list)
	}
	return distinct
}

func (r *realHosts) block(host int, p port) {
	r.Hosts[host].Run("iptables", "-w", "-A", "INPUT", "-i", "eth0", "-p", p.Protocol, "--dport", fmt.Sprint(p.Port), "-j", "DROP")
}

// shell returns a mistake that runs commands on the second host.
func shell(commands string) func(*realHosts) {
	return func(r *realHosts) { r.Hosts[1].Run("sh", "-ec", commands) }
}

// secondInterface gives a host a default route through an interface that leads nowhere, and no route
// for multicast.
const secondInterface = `ip link add eth1 type veth peer name stub; ip link set stub up; ip link set eth1 up
	ip addr add 10.78.0.2/24 dev eth1; ip route add default dev eth1; ip route del 224.0.0.0/8`
