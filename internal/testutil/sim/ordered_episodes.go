// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/testutil/memfs"
)

// The times that the product promises with the default LinkTimeout.
const (
	pauseForExit    = time.Second     // of the others' commands, when a process has provably ended
	pauseForSilence = 3 * time.Second // of the majority's commands, after any other fault
	defaultTakeover = 30 * time.Second
	maxProbation    = 5 * time.Minute // until a host that was slow is in sync again
)

const (
	// recovered is by when all hosts serve again after the last fault, without an operator.
	recovered = 4 * time.Second
	// aftermath is how long the effects of a fault may take to show.
	aftermath = 300 * time.Millisecond
)

// A trouble is a fault, with the waits of clients that it excuses.
type trouble struct {
	pause time.Duration // that it may add to a command on any host
	sick  []*life       // whose commands may wait, be refused or end in doubt
	until time.Duration // from when on these have to serve although the fault lasts; 0 if they need not
	at    time.Duration // when it began
	ends  bool          // a process

	lightsSick bool // the light hosts may have no primary
}

// An episode lasts from a fault until all hosts serve again, and has all troubles that begin meanwhile.
type episode struct {
	period
	hosts    int // at its beginning
	troubles []trouble
	active   int           // troubles whose fault has not ended
	calm     time.Duration // since when there is none
	crashes  int           // hosts that have lost power
}

// orderedRun is the state of a plan with ordered regions. cluster.mu guards what is not atomic.
type orderedRun struct {
	fills atomic.Int64 // see usePage

	episodes   []*episode
	slowAt     time.Duration // when supervise has last seen a host on probation
	open       *episode      // the last one, unless it is over
	lastClosed *episode      // nil once it has been reopened
	calls      []*call
	sessions   []string // keys that have been written, and that no client has tried to remove
	facts      []fact
	backups    [MaxNodes + 1]*memfs.Disk // from the end of the first episode of each host

	striking sync.WaitGroup         // steps that name a role
	session  atomic.Pointer[string] // the key whose write has begun last
	excited  atomic.Int64           // until when clients hurry, as something has just happened
	quiet    atomic.Int64           // until when clients send nothing
	diverged atomic.Bool            // two hosts are cut for longer than TakeoverAfter, or have not yet recovered from that
	over     atomic.Bool            // clients end
}

// begin enters a trouble. The caller reports the end of its fault by the returned function.
func (c *cluster) begin(t trouble) (end func()) {
	hosts := len(c.fullNodes())
	full := slices.DeleteFunc(slices.Clone(t.sick), func(l *life) bool { return c.p.isLight(l.host) })
	t.lightsSick = len(full) > 0 && 2*len(full) >= hosts
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.ordered.open
	if e == nil {
		e = &episode{period: period{c.now(), never}, hosts: hosts}
		c.ordered.open, c.ordered.episodes = e, append(c.ordered.episodes, e)
	}
	t.at = c.now()
	e.troubles = append(e.troubles, t)
	e.active++
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		e.active--
		e.calm = c.now()
	}
}

// openEpisode returns a copy of the episode under way.
func (c *cluster) openEpisode() (e episode, open bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ordered.open == nil {
		return e, false
	}
	return *c.ordered.open, true
}

// excuses returns how long an episode may hold a call up, or that its host need not serve before the recovery.
func (e *episode) excuses(o *call) (pause time.Duration, sick bool) {
	begun := episode{hosts: e.hosts, troubles: slices.DeleteFunc(slices.Clone(e.troubles), func(t trouble) bool { return t.at > o.ended })}
	hasFault := slices.ContainsFunc(begun.troubles, func(t trouble) bool { return t.pause > 0 }) // the start of a host is none
	if len(begun.troubles) > 1 && hasFault && !begun.leavesMajority() {
		return usualWrite, true
	}
	for _, t := range begun.troubles {
		pause += t.pause
		if t.until == 0 || o.began < t.until {
			sick = sick || slices.Contains(t.sick, o.life) || (t.lightsSick && o.life.order().IsLight())
		}
	}
	return max(pause, usualWrite), sick || !o.ready
}

// leavesMajority reports whether nothing has happened but the ends of a minority.
func (e *episode) leavesMajority() bool {
	return 2*len(e.troubles) < e.hosts && !slices.ContainsFunc(e.troubles, func(t trouble) bool { return !t.ends })
}

// supervise ends the episodes, and wants no two primaries.
func (c *cluster) supervise() {
	for !c.ordered.over.Load() {
		time.Sleep(min(100*time.Millisecond, max(2*time.Millisecond, c.now()-time.Duration(c.ordered.excited.Load()))))
		serving := slices.DeleteFunc(c.alive(), func(l *life) bool { return !l.isPrimary() })
		if len(serving) > 1 && !c.ordered.diverged.Load() {
			c.breaks("one primary: %v serve at %v", serving, c.now())
		}
		c.reopenEpisode()
		c.closeEpisode()
	}
}

// reopenEpisode allows for a host that is found slow just after its fault, since its pace covers the last two seconds.
// If the next fault has begun meanwhile, the two overlap.
func (c *cluster) reopenEpisode() {
	c.mu.Lock()
	closed := c.ordered.lastClosed
	recent := closed != nil && c.now() < closed.calm+2*time.Second
	c.mu.Unlock()
	if !recent || !slices.ContainsFunc(c.alive(), (*life).knowsSlowHost) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ordered.lastClosed = nil
	if open := c.ordered.open; open != nil {
		open.troubles = slices.Concat(closed.troubles, open.troubles)
		return
	}
	c.ordered.open, closed.to = closed, never
}

func (c *cluster) closeEpisode() {
	e, open := c.openEpisode()
	if !open || e.active > 0 || c.now() < e.calm+aftermath {
		return
	}
	why := c.degraded()
	if slices.ContainsFunc(c.alive(), (*life).knowsSlowHost) {
		c.ordered.slowAt = min(c.now(), e.calm+c.longestProbation())
	}
	if why != "" && c.now() < max(e.calm, c.ordered.slowAt)+recovered {
		return
	}
	lives := c.alive()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.ordered.open.troubles) > len(e.troubles) {
		return
	}
	if why != "" {
		c.breaksLocked("recovery: the last fault ended at %v, and at %v %s", e.calm, c.now(), why)
	}
	c.ordered.open.to = c.now()
	c.ordered.lastClosed, c.ordered.open = c.ordered.open, nil
	for _, l := range lives {
		if c.ordered.backups[l.host] == nil && c.p.does("swap") {
			c.ordered.backups[l.host] = c.power.disks[l.host].Clone()
		}
	}
}

func (l *life) knowsSlowHost() bool {
	st := l.order().Status()
	return slices.ContainsFunc(slices.Concat(st.Hosts, st.LightHosts), func(h cache.HostStatus) bool { return h.Slow })
}

// longestProbation allows for a relapse in every four seconds of faults so far.
func (c *cluster) longestProbation() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	probation := time.Second / 2
	for _, e := range c.ordered.episodes {
		for at := e.from; at+time.Second < e.calm; at += 4 * time.Second {
			probation = min(4*probation, maxProbation)
		}
	}
	return probation
}

// degraded says why the hosts that run are not one cluster of current copies, or returns "".
func (c *cluster) degraded() string {
	lives := c.alive()
	for _, l := range c.copies() {
		if err := l.node.Ready(); err != nil {
			return fmt.Sprint(l, " is ", err)
		}
		if !l.order().Reads.HasLease() {
			return fmt.Sprint(l, " is not current")
		}
		if l.order().Reads.Uncommitted("idle") != 0 { // its files may have had unanswered writes of any key
			return fmt.Sprint(l, " waits for the other copies to confirm its data")
		}
		if len(l.order().View().Lights) != len(c.lightNodes()) {
			return fmt.Sprint(l, " waits for the lease of a light host")
		}
	}
	for _, l := range c.lightNodes() {
		if !l.order().Status().Light.Leased {
			return fmt.Sprint(l, " has no lease")
		}
	}
	for _, l := range lives {
		if why := l.order().Unready(); why != "" { // a witness that is not listed yet
			return fmt.Sprint(l, " says: ", why)
		}
		if l.knowsSlowHost() {
			return fmt.Sprint(l, " takes a host for slow")
		}
		if links := len(l.node.Status().Endpoints[0].Links); links != len(c.peersOf(l)) {
			return fmt.Sprintf("%s has %d links", l, links)
		}
	}
	return c.primariesDiffer(lives)
}

func (c *cluster) awaitRecovery() {
	for open := true; open; _, open = c.openEpisode() {
		time.Sleep(50 * time.Millisecond)
	}
}

// excite has the clients hurry for a while. All the time would cost too much.
func (c *cluster) excite() { c.ordered.excited.Store(int64(c.now() + 40*time.Millisecond)) }

// rush returns when many calls are under way.
func (c *cluster) rush() {
	c.ordered.excited.Store(int64(c.now() + 120*time.Millisecond))
	time.Sleep(100 * time.Millisecond)
}

// copies returns the nodes that run, without a witness and the light hosts.
func (c *cluster) copies() []*life {
	return slices.DeleteFunc(c.fullNodes(), func(l *life) bool { return c.p.isWitness(l.host) })
}

// isPrimary reports whether a node has that role and a lease.
func (l *life) isPrimary() bool { return l.order().IsActivePrimary() && l.order().Reads.HasLease() }

func (p *Plan) does(verb string) bool { return p.count(verb) > 0 }

func (p *Plan) count(verb string) (steps int) {
	for _, s := range p.Steps {
		if s.Verb == verb {
			steps++
		}
	}
	return steps
}
