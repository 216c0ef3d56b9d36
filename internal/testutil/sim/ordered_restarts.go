// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/storage/persist"
	"lateral/internal/testutil/memfs"
)

func pauseFor(how string) time.Duration {
	if how == "stop" || how == "exit" {
		return pauseForExit
	}
	return pauseForSilence
}

// ending describes the fault of terminating l. If l is the primary of two hosts and its exit cannot
// be proven, the replica need not serve until l's host has returned, unless there is an arbiter.
func (c *cluster) ending(l *incarnation, others []*incarnation, how string) trouble {
	t := trouble{pause: pauseFor(how), ends: true, silences: pauseFor(how) == pauseForSilence}
	if t.pause == pauseForSilence && len(others) == 1 && l.replicator().IsActivePrimary() && !c.p.hasArbiter() {
		t.sick = others
	}
	return t
}

// restart ends a node and starts the next. After a crash its disk loses what was not synced, and all acknowledged
// writes have to survive that. With appendfsync everysec, the disk is spared if a second host has lost power in the same
// episode and no other in-sync replica is left. Flavour power-ordered covers such overlapping power failures.
func (c *cluster) restart(l *incarnation, others []*incarnation, how string, gap time.Duration) {
	defer c.begin(c.ending(l, others, how))()
	current := c.otherCurrent(l)
	crashes := pauseFor(how) == pauseForSilence
	known := l.replicator().View() // nil until the host has been admitted
	isFirstCrash := crashes && c.noteCrash() && known != nil && len(known.Hosts) > 1
	c.endService(l, how)
	time.Sleep(gap)
	runs := func(o *incarnation) bool { return !o.leaving.Load() }
	if isFirstCrash || (crashes && (c.p.Set.Always || slices.ContainsFunc(current, runs))) {
		c.failPower(l)
	}
	if how == "silence" {
		c.blockHost(l.host, false)
	}
	c.startAgain(l.host)
}

// noteCrash records a power failure in the open episode, and reports whether it is the first one there.
func (c *cluster) noteCrash() (first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ordered.open.crashes++
	return c.ordered.open.crashes == 1
}

// otherCurrent returns the data nodes other than l that hold a lease, and therefore have all
// acknowledged writes.
func (c *cluster) otherCurrent(l *incarnation) []*incarnation {
	return slices.DeleteFunc(c.dataNodes(), func(o *incarnation) bool { return o == l || !o.replicator().Reads.HasLease() })
}

func (c *cluster) failPower(l *incarnation) {
	if disk := c.power.disks[l.host]; disk != nil {
		disk.PowerFail(rand.New(rand.NewPCG(c.p.Seed, uint64(l.number))))
	}
}

// startAgain starts a node on the host as soon as the host's previous node has shut down.
func (c *cluster) startAgain(host int) {
	c.livesOf(host)
	if err := c.start(host); err != nil {
		c.reportViolation("start %d: %v", host, err)
	}
}

// endService terminates a node and its RESP server. With how set to "silence", the host crashes and
// stays partitioned.
func (c *cluster) endService(l *incarnation, how string) {
	l.leaving.Store(true)
	if how == "silence" {
		c.blockHost(l.host, true)
		how = "crash"
	}
	if how == "stop" {
		node.OfNode(l.node).AwaitSuccessors(c.ctx())
		l.closing.Store(int64(c.now()))
		l.stopRESP()
	} else if disk := c.power.disks[l.host]; disk != nil {
		disk.Kill()
	}
	c.end(l.host, how)
}

// swapDisk restarts a host with an older copy of its own disk, an empty disk, or a clone of another
// host's disk.
func (c *cluster) swapDisk(l *incarnation, others []*incarnation, s Step) {
	defer c.begin(c.ending(l, others, s.Args[1]))()
	c.endService(l, s.Args[1])
	disk := memfs.New()
	switch s.Args[2] {
	case "old":
		disk = c.ordered.backups[l.host]
	case "cloned":
		// A witness refuses to start on a disk that holds databases, so its operator empties the disk.
		if !c.p.isWitness(l.host) {
			disk = c.power.disks[c.dataNodes()[0].host].Clone()
		}
	}
	time.Sleep(s.time(3))
	<-l.gone
	c.setDisk(l.host, disk)
	c.startAgain(l.host)
}

// shuffled returns the full nodes in a random order.
func (c *cluster) shuffled() []*incarnation {
	lives := c.fullNodes()
	rand.New(rand.NewPCG(c.p.Seed, uint64(c.now()))).Shuffle(len(lives), func(i, j int) { lives[i], lives[j] = lives[j], lives[i] })
	return lives
}

// outage terminates all hosts under load and restarts them, so that the data must come from their
// files. A power failure of all hosts may lose the last second of writes, so clients pause before a
// crash unless every write is synced. Flavour power-ordered covers such crashes under load.
func (c *cluster) outage(how string, apart, gap time.Duration) {
	starts := c.shuffled()
	if how == "crash" && !c.p.Set.Always {
		wait := usualWrite + persist.MaxBehind
		c.ordered.quiet.Store(int64(c.now() + wait + time.Duration(len(starts))*apart + 2*time.Millisecond))
		time.Sleep(wait)
	}
	time.Sleep(time.Millisecond)
	// The first reads wait until the replicas have confirmed the new primary.
	defer c.begin(trouble{pause: usualWrite, sick: starts})()
	for _, l := range c.shuffled() {
		c.note(fmt.Sprint(how, " of ", l))
		c.endService(l, how)
		if how == "crash" {
			c.failPower(l)
		}
		time.Sleep(apart)
	}
	time.Sleep(gap)
	for _, l := range starts {
		c.startAgain(l.host)
		time.Sleep(apart)
	}
}

// fewestServing returns the smallest number of hosts that can still serve after the others have
// terminated in turn. With three or more hosts, a failed host keeps its vote, unless it has no disk
// and has provably exited.
func (p *Plan) fewestServing(how string) int {
	if p.fullHosts() == 2 || how == "stop" || (how == "exit" && p.Set.Stateless) {
		return 1
	}
	return p.fullHosts()/2 + 1
}

// dwindle terminates hosts one by one for as long as the remaining hosts must keep serving, and
// then restarts them all.
func (c *cluster) dwindle(how string) {
	defer c.begin(trouble{pause: pauseFor(how)})()
	var ended []int
	for lives := c.shuffled(); len(lives) > c.p.fewestServing(how); lives = c.shuffled() {
		l := lives[0]
		isLastCopy := slices.Equal(c.dataNodes(), lives[:1])
		hasDecidingVote := len(lives) == 2 && l.replicator().IsActivePrimary()
		if isLastCopy || (hasDecidingVote && how == "silence") {
			l = lives[1]
		}
		c.note(fmt.Sprint(how, " of ", l))
		c.endService(l, how)
		ended = append(ended, l.host)
		time.Sleep(pauseFor(how) + usualWrite)
		c.rush()
	}
	c.net.HealAll()
	for _, host := range ended {
		c.startAgain(host)
	}
}
