// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/testutil/memfs"
)

// These are the time limits that the product guarantees with the default LinkTimeout.
const (
	pauseForExit = time.Second // longest wait on other hosts after a process has provably exited
	// pauseForDeath is the longest wait on the other hosts after one machine has died, or has lost all its links.
	pauseForDeath   = 800 * time.Millisecond
	pauseForSilence = 3 * time.Second // longest wait on the majority after any other fault

	// pauseForDeath holds for disks that sync within assumedSync.
	assumedSync, syncsPerFailover = 5 * time.Millisecond, 16
)

const (
	// recovered is the time after the last fault within which all hosts must serve again, without
	// an operator.
	recovered = 4 * time.Second
	// longOutage is the longest timeout that the hosts have for each other. A fault that outlasts it shows
	// whether a host takes silence for death.
	longOutage = 30 * time.Second
	// aftermath is how long the effects of a fault may take to show.
	aftermath = 300 * time.Millisecond
)

// A trouble describes a fault by the client waits that it allows.
type trouble struct {
	pause time.Duration  // delay that the fault may add to a command on any host
	sick  []*incarnation // nodes whose commands may wait, be refused or have unknown outcomes
	at    time.Duration  // when it began
	ends  bool           // the fault is the termination of a process
	slows bool           // the fault affects links or the CPU, so a host may be demoted as slow
	// silences means that one host stops responding to all others at once. If that is the episode's only fault,
	// pauseForDeath plus diskDelay replaces pause.
	silences  bool
	diskDelay time.Duration // what disks that are slower than the manual assumes may add to a failover

	lightsSick bool // the light hosts may have no primary

	// With an arbiter.
	rival          *incarnation  // the other host if either host may win the token, or nil; it replaces sick[0] if it loses
	repeats        bool          // the hosts may need the arbiter at any time during the fault
	undecidedUntil time.Duration // until when no host need serve
}

// An episode lasts from a fault until all hosts serve again. It includes all faults that begin
// meanwhile.
type episode struct {
	period
	hosts    int // number of running hosts, without light hosts, at its start
	troubles []trouble
	active   int           // troubles whose fault has not ended
	calm     time.Duration // when the most recent fault ended
	crashes  int           // hosts that have lost power
}

// orderedRun is the state of a plan with ordered regions. cluster.mu guards what is not atomic.
type orderedRun struct {
	fills atomic.Int64 // see usePage

	episodes   []*episode
	slowAt     time.Duration // when a justified probation was last seen
	open       *episode      // the episode in progress, or nil
	recovering bool          // from a fault until all replicas are in sync again
	calls      []*call
	sessions   []string // keys that have been written, and that no client has tried to remove
	facts      []expectedReply
	libraries  []libraryLoad             // the latest version of each library
	backups    [MaxNodes + 1]*memfs.Disk // per host, a copy of its disk from the end of its first episode

	registerCalls []registerCall
	versions      atomic.Int64 // the number of versions that changeImpatiently has used

	striking sync.WaitGroup         // fault steps in progress
	session  atomic.Pointer[string] // the key whose write has begun last
	excited  atomic.Int64           // plan time (ns) until which clients send at a high rate
	quiet    atomic.Int64           // plan time (ns) until which clients send nothing
	over     atomic.Bool            // tells the clients to exit
}

// begin records the start of a fault, and opens an episode if none is in progress. The caller calls
// the returned function when the fault ends.
func (c *cluster) begin(t trouble) (end func()) {
	hosts := len(c.fullNodes())
	t.diskDelay = syncsPerFailover * max(c.p.Set.Sync-assumedSync, 0)
	full := slices.DeleteFunc(slices.Clone(t.sick), func(l *incarnation) bool { return c.p.isLight(l.host) })
	t.lightsSick = len(full) > 0 && 2*len(full) >= hosts
	if c.p.hasArbiter() && slices.ContainsFunc(full, func(l *incarnation) bool { return !c.p.isEphemeral(l.host) }) {
		t.lightsSick = true
	}
	if t.pause > 0 && c.mayLackStandby() {
		t.undecidedUntil = never
	}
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
	c.ordered.recovering = true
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

// excuses returns how long the episode may delay a call. sick reports that the call's host need not
// serve at all until the cluster has recovered.
func (e *episode) excuses(o *call) (pause time.Duration, sick bool) {
	begun := episode{hosts: e.hosts, troubles: slices.DeleteFunc(slices.Clone(e.troubles), func(t trouble) bool { return t.at > o.ended })}
	hasFault := slices.ContainsFunc(begun.troubles, func(t trouble) bool { return t.pause > 0 }) // starting a host is not a fault
	if len(begun.troubles) > 1 && hasFault && !begun.leavesMajority() {
		return usualWrite, true
	}
	for _, t := range begun.troubles {
		if t.silences && len(begun.troubles) == 1 {
			t.pause = pauseForDeath + t.diskDelay
		}
		pause += t.pause
		sick = sick || o.began < t.undecidedUntil
		sick = sick || slices.Contains(t.sick, o.life) || (t.lightsSick && o.life.replicator().IsLight())
	}
	return max(pause, usualWrite), sick || !o.ready
}

// leavesMajority reports whether the episode's only faults are terminations of a minority of the
// hosts.
func (e *episode) leavesMajority() bool {
	return 2*len(e.troubles) < e.hosts && !slices.ContainsFunc(e.troubles, func(t trouble) bool { return !t.ends })
}

// supervise runs throughout a plan. It closes episodes when the cluster has recovered, and checks
// that at most one primary serves.
func (c *cluster) supervise() {
	for !c.ordered.over.Load() {
		time.Sleep(min(100*time.Millisecond, max(2*time.Millisecond, c.now()-time.Duration(c.ordered.excited.Load()))))
		serving := slices.DeleteFunc(c.alive(), func(l *incarnation) bool { return !l.isPrimary() })
		if len(serving) > 1 {
			c.reportViolation("one primary: %v serve at %v", serving, c.now())
		}
		c.closeEpisode()
		c.checkHealth()
	}
}

// closeEpisode closes the open episode when all hosts serve again, and at the latest when they have
// to. So Lateral can shorten the time in which its clients may wait, but cannot extend it.
func (c *cluster) closeEpisode() {
	e, open := c.openEpisode()
	if !open || e.active > 0 || c.now() < e.calm+aftermath {
		return
	}
	if c.now() < e.calm+recovered && c.degraded() != "" {
		// A probation that ends in the episode's last second leaves the replica too little time to catch up.
		if c.now() >= e.calm+recovered-time.Second {
			c.noteProbation()
		}
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// Another fault may have begun while c.mu was not held.
	if len(c.ordered.open.troubles) == len(e.troubles) {
		c.ordered.open.to, c.ordered.open = c.now(), nil
	}
}

// checkHealth checks, between episodes, that all replicas return to the in-sync set in time. A replica
// may take longer only if an injected fault can have put it on probation, and the status reports that.
func (c *cluster) checkHealth() {
	c.mu.Lock()
	episodes, probationEnd := c.ordered.episodes, c.probationEnd(c.now())
	// A probation can begin after the cluster has already looked healthy.
	due := c.ordered.open == nil && (c.ordered.recovering || c.mayHandOver(&call{began: c.now(), ended: c.now()}))
	c.mu.Unlock()
	if !due {
		return
	}
	slow, lives := c.slowHostReport(), c.alive()
	if slow == "" && !c.isRecovering() {
		return
	}
	why := cmp.Or(c.degraded(), slow)

	c.mu.Lock()
	defer c.mu.Unlock()
	// Another fault may have begun while c.mu was not held.
	if len(c.ordered.episodes) > len(episodes) {
		return
	}
	if slow != "" {
		c.ordered.slowAt = min(c.now(), probationEnd)
	}
	calm := episodes[len(episodes)-1].calm
	c.ordered.recovering = why != "" && c.now() < max(calm, c.ordered.slowAt)+recovered
	if c.ordered.recovering {
		return
	}
	if why != "" {
		c.reportViolationLocked("recovery: the last fault ended at %v, and at %v %s", calm, c.now(), why)
	}
	for _, l := range lives {
		if c.ordered.backups[l.host] == nil && c.p.does("swap") {
			c.ordered.backups[l.host] = c.power.disks[l.host].Clone()
		}
	}
}

// degraded explains why the running hosts are not one healthy cluster with all replicas in sync, or
// returns "".
func (c *cluster) degraded() string {
	lives := c.alive()
	for _, l := range c.dataNodes() {
		if err := l.node.Ready(); err != nil {
			return fmt.Sprint(l, " is ", err)
		}
		if !l.replicator().Reads.HasLease() {
			return fmt.Sprint(l, " is not current")
		}
		// After a restart, reads of any key wait until the writes loaded from the files are
		// committed.
		if l.replicator().Reads.Uncommitted("idle") != 0 {
			return fmt.Sprint(l, " waits for the other copies to confirm its data")
		}
		if len(l.replicator().View().Lights) != len(c.lightNodes()) {
			return fmt.Sprint(l, " waits for the lease of a light host")
		}
	}
	for _, l := range c.lightNodes() {
		if !l.replicator().Status().Light.Leased {
			return fmt.Sprint(l, " has no lease")
		}
	}
	for _, l := range lives {
		if why := l.replicator().Unready(); why != "" { // a witness that is not listed yet
			return fmt.Sprint(l, " says: ", why)
		}
		if links := len(l.node.Status().Endpoints[0].Links); links != len(c.peersOf(l)) {
			return fmt.Sprintf("%s has %d links", l, links)
		}
	}
	return cmp.Or(c.primariesDiffer(lives), c.arbiterUnready())
}

func (c *cluster) isRecovering() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ordered.recovering
}

func (c *cluster) awaitRecovery() {
	for waits := true; waits; waits = c.isRecovering() {
		time.Sleep(50 * time.Millisecond)
	}
}

// speedUpClients makes the clients send at a high rate for a short time. A high rate throughout the
// run would be too expensive.
func (c *cluster) speedUpClients() { c.ordered.excited.Store(int64(c.now() + 40*time.Millisecond)) }

// rush speeds the clients up, and returns while many calls are in progress.
func (c *cluster) rush() {
	c.ordered.excited.Store(int64(c.now() + 120*time.Millisecond))
	time.Sleep(100 * time.Millisecond)
}

// dataNodes returns the running nodes that hold all keys, which excludes witnesses and light hosts.
func (c *cluster) dataNodes() []*incarnation {
	return slices.DeleteFunc(c.fullNodes(), func(l *incarnation) bool { return c.p.isWitness(l.host) })
}

// isPrimary reports whether the node is the primary and holds a lease.
func (l *incarnation) isPrimary() bool {
	return l.replicator().IsActivePrimary() && l.replicator().Reads.HasLease()
}

func (p *Plan) does(verb string) bool { return p.count(verb) > 0 }

func (p *Plan) count(verb string) (steps int) {
	for _, s := range p.Steps {
		if s.Verb == verb {
			steps++
		}
	}
	return steps
}
