// SPDX-License-Identifier: Apache-2.0

//go:build ci

package mistakes

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/ccf/stock"
	"lateral/internal/testutil/lab"
)

// A runningSite is a site whose hosts can be restarted.
type runningSite interface {
	site
	restart(signal syscall.Signal, hosts ...int)
}

// A laterMistake is a network mistake that is made while the cluster runs.
type laterMistake struct {
	name string
	make func(*realHosts)
	// report appears in the problems of lateral status before any restart. If it is "", status must pass.
	report string
	harms  bool // clients suffer, at the latest after a restart
	// undo repairs a mistake that no command on a host can repair. If it is nil, the doctor's commands must.
	undo func(*realHosts)
}

// checkLater makes a mistake in a working cluster, restarts one host and then all hosts, and repairs the mistake.
func checkLater(t *testing.T, r *realHosts, s runningSite, m laterMistake) {
	if m.harms && m.report == "" {
		t.Fatal("a mistake that harms clients must be reported")
	}
	statusIs := func(report string) func() error {
		return func() error {
			if healthy, text := s.status(); healthy != (report == "") || !strings.Contains(text, report) {
				return fmt.Errorf("status: healthy = %t, want %t and the report %q: %s", healthy, report == "", report, text)
			}
			return nil
		}
	}
	must := func(when string, f func() error) {
		t.Helper()
		if err := retry(lab.MaxWait+reportWithin, f); err != nil {
			t.Fatalf("%s: %v", when, err)
		}
	}
	must("before the mistake", s.use)
	must("before the mistake", statusIs(""))
	m.make(r)
	must("before the restarts", statusIs(m.report))
	var suffering error
	for _, hosts := range [][]int{{1}, r.allHosts()} {
		s.restart(syscall.SIGTERM, hosts...)
		if !m.harms {
			must(fmt.Sprint("after a restart of ", len(hosts), " hosts"), s.use)
		} else if suffering == nil {
			suffering = retry(clientPatience, s.use)
		}
	}
	if m.harms && suffering == nil {
		t.Error("clients are unharmed after the restarts, want them to suffer")
	}
	if m.undo != nil {
		m.undo(r)
	} else if m.report != "" {
		must("after the restarts", func() error {
			if healthy, _ := s.status(); healthy {
				return errors.New("status passes, want it to fail")
			}
			return nil
		})
		time.Sleep(quietFor) // until the restarted nodes have noticed which peers they do not hear
		r.obeyDoctor()
	}
	must("after the repair", s.use)
	must("after the repair", statusIs(""))
}

var printedCommand = regexp.MustCompile(`(?m)^ +((?:ip|iptables|sed) .*)$`)

// obeyDoctor runs the doctor's commands for the network on each host. They are the commands under "run", and
// those in the advice about the other hosts.
func (r *realHosts) obeyDoctor() {
	for host := range r.services {
		for _, f := range r.findings(host) {
			commands := f.Run
			switch {
			case f.Check == "hostname":
				continue
			case len(commands) == 0 && (f.Check == "neighbours" || f.Check == "health"):
				for _, match := range printedCommand.FindAllStringSubmatch(f.Do, -1) {
					commands = append(commands, match[1])
				}
			}
			for _, command := range commands {
				r.t.Logf("on host %d, for %q: %s", host+1, f.Saw, command)
				r.Hosts[host].Run("sh", "-ec", command)
			}
		}
	}
}

func switchMulticast(passes bool) func(*realHosts) {
	return func(r *realHosts) {
		for _, h := range r.Hosts {
			h.SwitchMulticast(passes)
		}
	}
}

// blockNew returns a mistake that makes hosts drop new connections or datagrams to a port. Like most
// firewalls, it spares existing connections.
func blockNew(p port, hosts ...int) func(*realHosts) {
	return func(r *realHosts) {
		for _, host := range hosts {
			r.Hosts[host].Run("iptables", "-w", "-A", "INPUT", "-p", "tcp", "-m", "conntrack", "--ctstate", "ESTABLISHED", "-j", "ACCEPT")
			r.block(host, p)
		}
	}
}

// TestLaterNetworkOfCaches makes each network mistake in a running cluster with JCS cache regions.
func TestLaterNetworkOfCaches(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	mistakes := []laterMistake{
		{name: "no route", make: shell("ip route del 224.0.0.0/8"), report: "no-multicast-route"},
		{name: "second interface", make: shell(secondInterface), report: "discovery uses eth1"},
		{name: "cloned name", make: shell("hostname oxgw01")},
		{name: "switch forgets the group", make: switchMulticast(false), report: "multicast-lost", undo: switchMulticast(true)},
	}
	r := newRealHosts(t)
	r.writeAll(0, stockFiles())
	for p := range r.ports(stock.Services...) {
		one := laterMistake{name: fmt.Sprint(p, " on one host"), make: blockNew(p, 1)}
		both := laterMistake{name: fmt.Sprint(p, " on both hosts"), make: blockNew(p, 0, 1), report: "link-blocked", harms: true}
		if p.Protocol == "udp" {
			one.report, both.report, both.harms = "blocks incoming UDP", "blocks incoming UDP", false
		}
		mistakes = append(mistakes, one, both)
	}
	for _, m := range mistakes {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			r := newRealHosts(t)
			checkLater(t, r, startCaches(r, stockFiles()), m)
		})
	}
}

// TestLaterNetworkOfRedis makes each network mistake in a running cluster with Redis clients.
func TestLaterNetworkOfRedis(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	mistakes := []laterMistake{
		{name: "no route", make: shell("ip route del 224.0.0.0/8")},
		{name: "second interface", make: shell(secondInterface)},
		{name: "switch forgets the group", make: switchMulticast(false)},
	}
	for p := range redisPorts(t) {
		one := laterMistake{name: fmt.Sprint(p, " on one host"), make: blockNew(p, 1), report: fmt.Sprint(p.Port), harms: true}
		both := laterMistake{name: fmt.Sprint(p, " on both hosts"), make: blockNew(p, 0, 1), report: fmt.Sprint(p.Port), harms: true}
		switch p.Use {
		case "discovery by multicast":
			one.report, one.harms, both.report, both.harms = "", false, "", false
		case "links from peers":
			one.report, one.harms = "", false
		}
		if p.Port == 6379 {
			one.harms = false // Sentinel clients are sent to the other host
		}
		mistakes = append(mistakes, one, both)
	}
	for _, m := range mistakes {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			s := newRedisSite(t).start()
			checkLater(t, s.realHosts, s, m)
		})
	}
}

// Without multicast, a cluster forms again after each kind of restart.
func TestRestartsWithoutMulticast(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, hosts := range []int{2, 4} {
		t.Run(fmt.Sprintf("%d hosts", hosts), func(t *testing.T) {
			r := newHostsAndClient(t, hosts)
			s := startCaches(r, stockFiles())
			lab.Eventually(t, lab.MaxWait, s.use)
			switchMulticast(false)(r)
			for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
				for _, restarted := range [][]int{{0}, {1}, r.allHosts()[hosts/2:], r.allHosts()} {
					s.restart(signal, restarted...)
					lab.Eventually(t, lab.MaxWait, func() error {
						_, err := r.lateral(0, "mesh", "--wait", "15s", "--nodes", fmt.Sprint(2*hosts))
						return err
					})
					lab.Eventually(t, lab.MaxWait, s.use)
				}
			}
		})
	}
}

// In containers without multicast, the doctor's edits give each endpoint the peers that it needs.
func TestDoctorReplacesMulticast(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	r := newRealHosts(t)
	switchMulticast(false)(r)
	s := startCaches(r, stockFiles())
	for host := range r.services {
		// Each host has its own mounts, so this mark of a container stays on that host.
		r.Hosts[host].Run("sh", "-ec", "mount -t tmpfs none /run; touch /run/.containerenv")
		edits := 0
		lab.Eventually(t, lab.MaxWait, func() error {
			_, err := r.lateral(host, "mesh", "--nodes", "2")
			return err
		})
		for _, f := range r.findings(host) {
			for _, match := range printedCommand.FindAllStringSubmatch(f.Do, -1) {
				r.Hosts[host].Run("sh", "-ec", strings.ReplaceAll(match[1], "MEMBER", r.Hosts[1-host].Addr.String()))
				edits++
			}
		}
		if edits == 0 {
			t.Fatalf("the doctor of host %d prints no edits: %s", host+1, s.doctor())
		}
	}
	s.restart(syscall.SIGTERM, 0, 1)
	checkOutcome(t, s, harmless)
}
