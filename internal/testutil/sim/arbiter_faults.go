// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"lateral/internal/db/replication/arbiter"
)

// arbiterRun is the state of a plan with an arbiter.
type arbiterRun struct {
	server   *sqlServer
	faulting sync.WaitGroup            // the SQL server's faults in progress
	off      [MaxNodes + 1]atomic.Bool // per host, whether the setting is off
	delay    atomic.Int64              // the time (ns) that the plan has spent waiting, by which later steps are postponed
	openEnds []func()                  // end the faults that last until the step sql-heals; only the plan's goroutine uses it
	outages  []*sqlOutage              // guarded by cluster.mu
	// fullDisks holds the periods in which a permanent host may count its disk as full. It is guarded by cluster.mu.
	fullDisks []period
}

// planTime returns the time on the scale of Step.At.
func (c *cluster) planTime() time.Duration { return c.now() - time.Duration(c.arbiter.delay.Load()) }

// applyArbiterSetting gives a node its host's current setting.
func (c *cluster) applyArbiterSetting(l *incarnation) {
	var store arbiter.Store
	if !c.arbiter.off[l.host].Load() {
		store = &sqlClient{c.arbiter.server, l}
	}
	l.replicator().Views.SetArbiter(store)
}

// arbiterStep carries out a step of a plan with an arbiter.
func (c *cluster) arbiterStep(s Step) error {
	a := &c.arbiter
	switch s.Verb {
	case "await":
		c.ordered.striking.Wait()
		c.awaitRecovery()
		a.delay.Store(int64(c.now() - s.At))
	case "sql":
		end := c.impairSQL(s)
		if s.time(2) == 0 {
			a.openEnds = append(a.openEnds, end)
			break
		}
		a.faulting.Go(func() {
			time.Sleep(s.time(2))
			end()
		})
	case "sql-heals":
		c.healSQL()
		a.delay.Store(int64(c.now() - s.At))
	case "sql-loses":
		a.faulting.Go(func() { c.loseCommits(s) })
	case "sql-off":
		c.ordered.striking.Go(func() { c.turnArbiterOff(s) })
	case "disk-fails":
		c.ordered.striking.Go(func() { c.failDisk(s) })
	default:
		return c.orderedStep(s)
	}
	return nil
}

// healSQL returns when all faults of the SQL server have ended.
func (c *cluster) healSQL() {
	for _, end := range c.arbiter.openEnds {
		end()
	}
	c.arbiter.openEnds = nil
	c.arbiter.faulting.Wait()
}

// impairSQL begins the fault of a step sql.
func (c *cluster) impairSQL(s Step) (end func()) {
	hosts, fault := []int{1, 2}, s.Args[1]
	if s.Args[0] != "all" {
		hosts = []int{c.permanentHostWithRole(s.Args[0])}
	}
	c.note(fmt.Sprint(s, ": hosts ", hosts))
	c.count("sql " + fault)
	endOutage := c.beginOutage(fault == sqlCopy || fault == sqlClone)
	endFault := c.arbiter.server.impair(fault, hosts...)
	return func() {
		endFault()
		endOutage()
	}
}

// permanentHostWithRole returns host 1 or host 2. If neither is the primary, host 2 stands in for it.
func (c *cluster) permanentHostWithRole(role string) int {
	first := c.at(1)
	if (first != nil && first.replicator().IsActivePrimary()) == (role == "primary") {
		return 1
	}
	return 2
}

// impair adds a fault to the paths of the given hosts.
func (s *sqlServer) impair(fault string, hosts ...int) (end func()) {
	each := func(change func(*sqlPath)) {
		s.do(func() {
			for _, host := range hosts {
				change(&s.paths[host])
			}
		})
	}
	each(func(p *sqlPath) {
		p.faults = append(p.faults, fault)
		switch fault {
		case sqlCopy:
			p.ownRow = &arbiter.Row{Value: s.row.Value, Server: s.newIdentity()}
		case sqlClone:
			p.ownRow = new(s.row)
		}
	})
	return func() {
		each(func(p *sqlPath) {
			i := slices.Index(p.faults, fault)
			p.faults = slices.Delete(p.faults, i, i+1)
			if !p.has(sqlCopy) && !p.has(sqlClone) {
				p.ownRow = nil
			}
		})
	}
}

// loseCommits drops the table, restores a backup, or fails over to a replica. It returns when both
// hosts may reach the server again.
func (c *cluster) loseCommits(step Step) {
	s := c.arbiter.server
	c.note(step.String())
	c.count("sql " + step.Args[0])
	defer c.beginOutage(true)()
	s.do(func() {
		switch step.Args[0] {
		case "drop":
			s.row.Value = ""
		case "restore":
			s.restore(step.number(1))
		default:
			s.failOver(step.number(1))
		}
	})
	// A process that has terminated writes no more. Its claim stops mattering once the hosts have
	// recovered from that termination.
	for waits := true; waits; time.Sleep(100 * time.Millisecond) {
		running := c.alive()
		_, disturbed := c.openEpisode()
		s.do(func() {
			waits = false
			for i := range s.paths {
				p := &s.paths[i]
				p.awaited = slices.DeleteFunc(p.awaited, func(l *incarnation) bool { return !disturbed && !slices.Contains(running, l) })
				waits = waits || len(p.awaited) > 0
			}
		})
	}
}

// turnArbiterOff turns the setting off and later on again. Each change reaches one host first.
func (c *cluster) turnArbiterOff(s Step) {
	first := c.permanentHostWithRole(s.Args[0])
	c.note(fmt.Sprint(s, ": host ", first))
	defer c.begin(trouble{})()
	defer c.beginOutage(true)()
	set := func(host int, off bool) {
		c.arbiter.off[host].Store(off)
		if l := c.at(host); l != nil {
			c.applyArbiterSetting(l)
		}
	}
	for _, off := range []bool{true, false} {
		c.speedUpClients()
		set(first, off)
		time.Sleep(s.time(1))
		for host := 1; host <= c.p.Nodes; host++ {
			if host != first {
				set(host, off)
			}
		}
		if off {
			time.Sleep(s.time(2))
		}
	}
}

// failDisk makes the disk of a permanent host full, slow or failing for a while. Only syncs are
// slow. A command waits for a hanging write under the command lock, and virtual time cannot advance
// while another goroutine waits for that mutex.
func (c *cluster) failDisk(s Step) {
	host := c.permanentHostWithRole(s.Args[0])
	c.note(fmt.Sprint(s, ": host ", host))
	defer c.begin(trouble{slows: true, pause: pauseForSilence, sick: c.alive()})()
	disk := c.power.disks[host]
	switch s.Args[1] {
	case fullDisk:
		c.mu.Lock()
		c.arbiter.fullDisks = append(c.arbiter.fullDisks, period{c.now(), c.now() + s.time(2) + fullDiskRecovery})
		c.mu.Unlock()
		disk.SetCapacity(1)
	case "slow":
		disk.SetDelay(3 * claimTime / 2)
	default:
		disk.SetFailure(syscall.EIO)
	}
	time.Sleep(s.time(2))
	disk.Repair()
	disk.SetDelay(c.p.Set.Sync)
	time.Sleep(cureTime)
}

// disturbLinks executes a step cut, lag or pause in a cluster with an arbiter.
func (c *cluster) disturbLinks(l *incarnation, others []*incarnation, s Step) {
	t := trouble{slows: true, pause: pauseForSilence, sick: []*incarnation{l}}
	t.repeats = s.Verb == "lag" || (s.Verb == "cut" && s.Args[3] == "flap")
	isolates := s.Verb == "pause" || s.Args[1] == "world"
	for _, o := range others {
		switch {
		case c.p.isEphemeral(l.host):
		case c.p.isEphemeral(o.host): // it may be on the side that loses
			t.sick = append(t.sick, o)
		case !isolates:
			t.rival = o
		}
	}
	defer c.begin(t)()
	if isolates {
		endFault := c.arbiter.server.impair(sqlHanging, l.host)
		defer func() {
			endFault()
			c.beginOutage(false)() // a request may still be hanging
		}()
	}
	switch {
	case s.Verb == "lag":
		c.delayWays(l, others, s)
	case s.Verb == "pause":
		c.partitionIdle(l, s.time(1))
	case s.Args[1] == "one":
		c.cutWays([]*incarnation{l}, others[:1], s)
	default:
		c.cutWays([]*incarnation{l}, others, s)
	}
}
