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
	"slices"
	"strings"
	"syscall"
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

// realHosts are hosts that run lateral, usually two, and one more for clients.
type realHosts struct {
	*lab.Lab
	t        *testing.T
	binary   string
	sockets  string       // a short path, as unix sockets need
	services [][]*service // by host
}

// A service is a process of lateral run, with what is needed to start it again.
type service struct {
	*lab.Proc
	binary, name string
	args         []string
}

func newRealHosts(t *testing.T) *realHosts { return newHostsAndClient(t, 2) }

func newHostsAndClient(t *testing.T, hosts int) *realHosts {
	r := &realHosts{t: t, binary: program.Build(t), services: make([][]*service, hosts)}
	var err error
	r.sockets, err = os.MkdirTemp("", "run")
	r.check(err)
	t.Cleanup(func() { os.RemoveAll(r.sockets) })
	r.Lab = lab.New(t, lab.Options{Hosts: hosts + 1})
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
func (r *realHosts) run(host int, name string, args ...string) (socket string) {
	s := &service{binary: r.binary, name: name, args: args}
	r.services[host] = append(r.services[host], s)
	return r.launch(host, s)
}

func (r *realHosts) launch(host int, s *service) (socket string) {
	cmd := exec.Command(s.binary, append([]string{"run"}, s.args...)...)
	cmd.Env = r.environment(host)
	p, err := r.Hosts[host].StartCmd(cmd)
	r.check(err)
	s.Proc = p
	socket = filepath.Join(r.runtimeDir(host), s.name+".sock")
	lab.Eventually(r.t, lab.MaxWait, func() error {
		if hasExited(p) {
			return nil
		}
		_, err := os.Stat(socket)
		return err
	})
	return socket
}

// restart stops all services of the hosts with a signal, and then starts them again.
func (r *realHosts) restart(signal syscall.Signal, hosts ...int) {
	for _, host := range hosts {
		for _, s := range r.services[host] {
			s.Signal(signal)
		}
	}
	for _, host := range hosts {
		for _, s := range r.services[host] {
			if err := s.Wait(lab.MaxWait); errors.Is(err, lab.ErrRunning) {
				r.t.Fatalf("%s of host %d has not stopped: %v", s.name, host+1, err)
			}
		}
	}
	for _, host := range hosts {
		for _, s := range r.services[host] {
			r.launch(host, s)
		}
	}
}

func (r *realHosts) allHosts() (hosts []int) {
	for host := range r.services {
		hosts = append(hosts, host)
	}
	return hosts
}

func hasExited(p *lab.Proc) bool { return !errors.Is(p.Wait(time.Millisecond), lab.ErrRunning) }

func (r *realHosts) status() (healthy bool, text string) {
	for _, p := range r.services[1] {
		if hasExited(p.Proc) {
			return false, strings.Join(p.Lines(), "\n")
		}
	}
	healthy = true
	for host := range r.services {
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
	for _, f := range r.findings(1) {
		text += fmt.Sprintln(f.Check, f.Saw, f.Run, f.Do)
	}
	return text
}

func (r *realHosts) findings(host int) []doctor.Finding {
	var report doctor.Report
	out, _ := r.lateral(host, "doctor", "--json")
	_ = json.Unmarshal(out, &report) // invalid output counts as no findings
	return slices.DeleteFunc(report.Findings, func(f doctor.Finding) bool {
		return f.Severity == doctor.Ok || f.Because != "" || f.Check == "security"
	})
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
