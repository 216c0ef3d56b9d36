// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package faults

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

// A trial runs racing clients against a cluster that must recover from faults without an operator.
type trial struct {
	*process.Cluster
	*race
	primary *process.Host // the primary before the current fault
	late    []error       // latency violations, reported at the end so that the remaining faults still run
}

// The documented latency limits for hosts that stay available during a fault.
const (
	afterExit    = time.Second            // after a process has provably exited
	afterDeath   = 800 * time.Millisecond // after one host has stopped responding to all others
	afterSilence = 3 * time.Second        // after any other fault
)

// cutTime is long enough for the cluster to fail over from an unreachable host.
const cutTime = 4 * time.Second

// longCutTime outlasts every timeout of the replication, so a host that acts on silence alone would do so.
const longCutTime = 33 * time.Second

// A fault happens to one host, and has ended when run returns.
type fault struct {
	name  string
	wait  time.Duration
	reach reach
	run   func(*process.Host)
}

// A reach says which hosts may be unavailable during a fault.
type reach int

const (
	nobody   reach = iota
	itself         // the faulty host
	minority       // the faulty host, but always the replica in a two-host cluster
	silent         // the faulty host, and also the replica in a two-host cluster
	linkEnd        // the replica, if any, that loses its link with the primary
	everybody
)

func (r *trial) excused(h *process.Host, far reach) []*process.Host {
	decides := h == r.primary && len(r.Hosts) == 2
	switch {
	case far == nobody:
		return nil
	case far == everybody, far == silent && decides:
		return r.Hosts
	case far == minority && decides, far == linkEnd && h == r.primary:
		return []*process.Host{r.After(h)}
	case far == linkEnd && r.After(h) != r.primary:
		return nil
	}
	return []*process.Host{h}
}

// undergoAll injects every fault into the primary and into a replica. The replica's faults are
// subtests, so that skipped ones are visible. All faults share one cluster and one history, so a
// failure is reported for the whole trial.
func (r *trial) undergoAll(t *testing.T, onDisk bool) {
	stop, kill := r.restart((*process.Host).Stop), (*process.Host).Kill
	if !onDisk {
		stop = r.leaveAndReturn
	}
	faults := []fault{
		{"clean stop", afterExit, itself, stop},
		{"kill", afterExit, itself, r.restart(kill)},
		// The faults of one link come before those that isolate a host. A primary that was isolated within the last ten
		// seconds blames its own network, and hands over instead of dropping the replica.
		{"cut of one link", afterSilence, linkEnd, r.cut(func(h *process.Host) { r.Partition(h, r.After(h)) })},
		{"flapping link", afterSilence, linkEnd, r.flap},
		{"kill beside a slow host", afterSilence, itself, r.restart(r.killBesideSlowHost)},
		{"power failure", afterDeath, silent, r.restart((*process.Host).PowerOff)},
		{"pause", afterDeath, silent, r.pause},
		{"cut", afterDeath, minority, r.cut(r.Isolate)},
		{"one-way cut", afterSilence, minority, r.cut(r.mute)},
		{"rejecting firewall", afterDeath, minority, r.cut(r.Reject)},
		{"clock steps", afterExit, nobody, r.stepClock},
	}
	if onDisk {
		faults = append(faults,
			fault{"old disk", afterExit, itself, r.restoreOldDisk},
			fault{"empty disk", afterExit, itself, r.restart(erase)},
			fault{"cloned disk", afterExit, itself, r.restart(r.clone)},
			fault{"kill of all", afterExit, everybody, r.killAll})
	}
	for _, f := range faults {
		r.undergo(r.primary, f)
		t.Run("follower/"+f.name, func(t *testing.T) {
			if len(r.Copies()) > 2 {
				lab.OnlyExhaustive(t, "faults of followers double the time of a trial")
			}
			r.undergo(r.After(r.primary), f)
		})
	}
	if len(r.Hosts) == 2 {
		r.undergo(r.primary, fault{"long cut", afterDeath, minority, r.cutLong})
	}
	r.dwindle()
}

// undergo injects a fault while the clients work, and waits for recovery.
func (r *trial) undergo(h *process.Host, f fault) {
	name := fmt.Sprintf("%s, %s (primary: %t)", f.name, h.Name, h == r.primary)
	r.T.Logf("%s: %s", time.Now().UTC().Format("15:04:05.000"), name)
	excused := r.excused(h, f.reach)
	r.toggle(excused...)
	r.rush()
	f.run(h)
	r.awaitRecovery(name, f.wait, excused)
}

// finish stops the clients, and checks their history, the hosts' data and the latencies.
func (r *trial) finish(t *testing.T) {
	r.stop()
	calls, inDoubt := r.history.Check(t)
	t.Logf("%d calls, of which %d are in doubt", calls, inDoubt)
	for _, h := range r.Copies() {
		h.Lateral("verify", "RespDB0")
	}
	if err := errors.Join(r.late...); err != nil {
		t.Fatal(err)
	}
}

// toggle switches hosts between being required to serve clients and being allowed to fail requests.
func (r *trial) toggle(hosts ...*process.Host) {
	for _, h := range hosts {
		r.epochOf(h).Add(1)
	}
}

func (r *trial) awaitRecovery(name string, limit time.Duration, excused []*process.Host) {
	lab.Eventually(r.T, lab.MaxWait, r.findPrimary)
	r.toggle(excused...)
	r.After(r.primary).AwaitHealthy()
	r.awaitProgress()
	r.history.EndDoubts()
	wait, stalled := r.takeSlowest()
	r.T.Logf("the slowest call took %v; the machine stalled for %v", wait, stalled)
	if wait > limit+stalled {
		r.late = append(r.late, fmt.Errorf("%s: a call on a host that has to serve took %v, want at most %v", name, wait, limit))
	}
}

// findPrimary records the primary. It returns an error unless every host lists all hosts as in sync.
func (r *trial) findPrimary() error {
	for _, h := range r.Hosts {
		st, err := h.HTTP.Status(r.T.Context())
		if err != nil {
			return err
		}
		lacks := func(o cache.HostStatus) bool { return o.State != cache.HostCurrent }
		if st.Order.Primary == "" || len(st.Order.Hosts) != len(r.Hosts) || slices.ContainsFunc(st.Order.Hosts, lacks) {
			return fmt.Errorf("%s has %+v", h.Name, st.Order)
		}
		h.AwaitReady()
		if st.Order.IsPrimary {
			r.primary = h
		}
	}
	return nil
}

func (r *trial) join(h *process.Host) {
	if !h.Witness {
		r.addClients(h)
	}
	h.Boot()
}

func (r *trial) restart(end func(*process.Host)) func(*process.Host) {
	return func(h *process.Host) {
		end(h)
		r.After(h).AwaitProblem(h)
		r.awaitProgress()
		r.Heal()
		h.Boot()
	}
}

// leaveAndReturn stops and restarts a host without persistence. The cluster must report itself healthy while the host is down.
func (r *trial) leaveAndReturn(h *process.Host) {
	h.Stop()
	r.After(h).AwaitHealthy()
	r.awaitProgress()
	h.Boot()
}

// killBesideSlowHost delays another host's packets and then kills h. If h is the primary, the replicas are left at different log positions.
func (r *trial) killBesideSlowHost(h *process.Host) {
	r.After(h).Wire(lab.Wire{Delay: 20 * time.Millisecond})
	r.awaitProgress()
	h.Kill()
}

func (r *trial) pause(h *process.Host) {
	late := r.connectLate(h)
	h.Pause()
	time.Sleep(cutTime)
	r.resume(h, late)
}

// cutLong partitions the two hosts of a cluster for a long time. The primary keeps serving, so any
// answer from the replica would break linearizability.
func (r *trial) cutLong(h *process.Host) {
	r.cut(func(h *process.Host) {
		r.Isolate(h)
		time.Sleep(longCutTime - cutTime)
	})(h)
}

func (r *trial) resume(h *process.Host, late lateRequests) {
	r.After(h).AwaitProblem(h)
	r.awaitProgress()
	late.send()
	time.Sleep(20 * time.Millisecond)
	h.Resume()
}

func (r *trial) cut(begin func(*process.Host)) func(*process.Host) {
	return func(h *process.Host) {
		begin(h)
		time.Sleep(cutTime)
		r.After(h).AwaitProblem(h)
		r.awaitProgress()
		r.Heal()
	}
}

func (r *trial) mute(h *process.Host) {
	for _, other := range r.Others(h) {
		r.Block(h, other)
	}
}

func (r *trial) flap(h *process.Host) {
	for _, lasts := range []time.Duration{300, 2100, 100, 1100} {
		r.Partition(h, r.After(h))
		time.Sleep(lasts * time.Millisecond)
		if lasts > 2000 { // no lease expires during a shorter partition
			r.After(h).AwaitProblem(h)
		}
		r.Heal()
		time.Sleep(200 * time.Millisecond)
	}
}

func (r *trial) stepClock(h *process.Host) {
	for _, ahead := range []time.Duration{2 * time.Hour, -time.Hour, 0} {
		h.SetClock(ahead)
		time.Sleep(500 * time.Millisecond)
		if ahead != 0 {
			r.After(h).AwaitProblem(h)
		}
		r.awaitProgress()
	}
}

// dataDir is the data directory of a host set up with invite or join.
const dataDir = "run/lateral.data"

func erase(h *process.Host) {
	h.Kill()
	h.Run("rm", "-r", dataDir)
}

// copyDisk copies a host's data directory, pausing the service so that the copy is consistent.
func copyDisk(h *process.Host, to string) {
	h.Pause()
	h.Run("cp", "-a", dataDir, to)
	h.Resume()
}

func (r *trial) restoreOldDisk(h *process.Host) {
	copyDisk(h, "backup")
	r.awaitProgress()
	erase(h)
	r.After(h).AwaitProblem(h)
	h.Run("mv", "backup", dataDir)
	h.Boot()
}

func (r *trial) clone(h *process.Host) {
	erase(h)
	copyDisk(r.After(h), h.Path(dataDir))
}

// killAll kills all hosts and restarts them, beginning with first.
func (r *trial) killAll(first *process.Host) {
	for _, h := range r.Hosts {
		h.Proc.Signal(syscall.SIGKILL)
	}
	for _, h := range append([]*process.Host{first}, r.Others(first)...) {
		h.AwaitExit()
		h.Launch()
		h.AwaitStarted()
		if h == first {
			h.AwaitProblem(r.After(h))
		}
	}
}

// dwindle kills as many hosts as the cluster tolerates, one at a time and starting with the primary.
// The remaining hosts must keep serving.
func (r *trial) dwindle() {
	killed := []*process.Host{r.primary}
	for len(killed) < (len(r.Hosts)-1)/2 {
		killed = append(killed, r.After(r.After(killed[len(killed)-1])))
	}
	for _, h := range killed {
		r.T.Logf("%s: kill in turn, %s", time.Now().UTC().Format("15:04:05.000"), h.Name)
		r.toggle(h)
		h.Kill()
		r.awaitProgress()
	}
	for _, h := range killed {
		r.After(r.primary).AwaitProblem(h)
		h.Boot()
	}
	r.awaitRecovery("kills in turn", afterExit, killed)
}
