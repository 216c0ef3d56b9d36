// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"
)

// orderedStep carries out a step of a plan with ordered regions.
func (c *cluster) orderedStep(s Step) error {
	switch s.Verb {
	case "start":
		end := c.begin(trouble{})
		c.acting.Go(func() {
			defer end()
			c.startAgain(s.node(0))
		})
	case "await":
		c.ordered.striking.Wait()
		c.awaitRecovery()
		c.rush()
	case "end", "swap", "break", "lag", "cut", "pause", "freeze", "clock", "throttle", "failover":
		c.ordered.striking.Go(func() { c.injectFault(s) })
	case "tier":
		c.ordered.striking.Go(func() { c.tierStep(s) })
	case "outage":
		c.outage(s.Args[0], s.time(1), s.time(2))
	case "dwindle":
		c.dwindle(s.Args[0])
	default:
		return c.fault(s)
	}
	return nil
}

// endOrdered waits for the cluster to recover, lets the clients use it briefly, and then tells them
// to exit.
func (c *cluster) endOrdered() {
	c.ordered.striking.Wait()
	c.awaitRecovery()
	c.healSQL()
	time.Sleep(aftermath)
	if c.p.hasTier() {
		c.endTier()
	}
	c.ordered.over.Store(true)
}

// nodeWithRole returns a node with the role given in the step, and the other nodes that are not
// light hosts, in an order derived from the step's time. It waits briefly for such a node, and
// returns nil if none appears. A witness counts as a follower.
func (c *cluster) nodeWithRole(s Step) (chosen *incarnation, others []*incarnation) {
	plays := func(l *incarnation) bool {
		return !l.leaving.Load() && l.replicator().IsActivePrimary() == (s.Args[0] == "primary")
	}
	for range 500 {
		all := c.fullNodes()
		first := int(s.At) % max(1, len(all))
		all = slices.Concat(all[first:], all[:first])
		if i := slices.IndexFunc(all, plays); i >= 0 {
			chosen = all[i]
			return chosen, slices.Delete(all, i, i+1)
		}
		time.Sleep(500 * time.Microsecond)
	}
	return nil, nil
}

// injectFault executes a fault step that selects its host by role.
func (c *cluster) injectFault(s Step) {
	if s.Args[0] == "light" {
		c.injectLightFault(s)
		return
	}
	l, others := c.nodeWithRole(s)
	if l == nil || !c.canBear(s.Verb) {
		return
	}
	if len(others) == 0 && s.Verb != "end" {
		return
	}
	c.note(fmt.Sprint(s, ": ", l, " of ", others))
	c.speedUpClients()
	if c.p.hasArbiter() && slices.Contains([]string{"cut", "lag", "pause"}, s.Verb) {
		c.disturbLinks(l, others, s)
		return
	}
	switch s.Verb {
	case "end":
		c.restart(l, others, s.Args[1], s.time(2))
	case "swap":
		c.swapDisk(l, others, s)
	case "break":
		defer c.begin(trouble{pause: pauseForExit})()
		c.noteHarm(l.host, others[0].host)
		c.net.Cut(c.hosts[l.host].addr, c.hosts[others[0].host].addr)
	case "lag":
		c.lag(l, others, s)
	case "cut":
		c.cut(l, others, s)
	case "pause":
		c.pause(l, others, s.time(1))
	case "freeze":
		c.freeze(l, others, s)
	case "throttle":
		c.throttle(l, others, s.time(1), s.time(2))
	case "failover":
		c.failover(l)
	case "clock":
		c.stepClock(l, s.time(1))
	}
}

// canBear reports whether the data and a quorum would survive one more fault of the given kind.
// Only clusters without disks can lose either. Clock steps are allowed only outside episodes.
func (c *cluster) canBear(verb string) bool {
	e, open := c.openEpisode()
	switch {
	case verb == "clock": // if only one host is left, its wrong clock becomes the cluster's time
		return !open
	case !c.p.Set.Stateless:
		return true
	case !open:
		return len(c.dataNodes()) > 1
	case verb == "end":
		e.troubles = append(slices.Clone(e.troubles), trouble{ends: true})
		return e.leavesMajority()
	// A node that restarts with neither state nor an invitation would found a new cluster behind
	// the partition.
	case verb == "cut", verb == "pause", verb == "freeze":
		return !slices.ContainsFunc(e.troubles, func(t trouble) bool { return t.ends })
	}
	return true
}

// losers returns the nodes that need not serve while side is partitioned from others. In an even
// split, the primary's side must serve.
func losers(side, others []*incarnation) []*incarnation {
	if len(side) == len(others) && side[0].replicator().IsActivePrimary() {
		return others
	}
	return side
}

func (c *cluster) blockHost(n int, block bool) {
	for other := 1; other <= c.p.Nodes; other++ {
		switch {
		case other == n:
		case block:
			c.net.Partition(c.hosts[n].addr, c.hosts[other].addr)
		default:
			c.noteHarm(n, other)
			c.net.Heal(c.hosts[n].addr, c.hosts[other].addr)
		}
	}
}

// along calls do for each direction between l and others that ways selects: "in", "out" or "both".
func (c *cluster) along(l *incarnation, others []*incarnation, ways string, do func(from, to *host)) {
	for _, o := range others {
		c.noteHarm(l.host, o.host)
		if ways != "out" {
			do(&c.hosts[o.host], &c.hosts[l.host])
		}
		if ways != "in" {
			do(&c.hosts[l.host], &c.hosts[o.host])
		}
	}
}

func (c *cluster) lag(l *incarnation, others []*incarnation, s Step) {
	sick := losers([]*incarnation{l}, others)
	if l.replicator().IsActivePrimary() && len(others) > 1 { // a slow primary may or may not be replaced, so any host may wait
		sick = append(sick, others...)
	}
	defer c.begin(trouble{slows: true, pause: pauseForSilence, sick: sick})()
	c.delayWays(l, others, s)
}

func (c *cluster) delayWays(l *incarnation, others []*incarnation, s Step) {
	c.along(l, others, s.Args[1], func(from, to *host) { c.net.SetDelay(from.addr, to.addr, s.time(2)) })
	time.Sleep(s.time(3))
	c.along(l, others, s.Args[1], func(from, to *host) { c.net.SetDelay(from.addr, to.addr, time.Millisecond) })
	time.Sleep(s.time(2)) // let the delayed packets arrive
}

func (c *cluster) cut(l *incarnation, others []*incarnation, s Step) {
	side, kind := []*incarnation{l}, s.Args[3]
	sick := losers(side, others)
	switch {
	case len(others) == 1:
	case s.Args[1] == "one":
		others = others[:1]
		sick = c.cutFromPrimary(l, others[0])
	case s.Args[1] == "most" && len(others) > 3:
		side, others = append(side, others[0]), others[1:]
		sick = side
	}
	// Any host may wait while the primary's links flap.
	if kind == "flap" && len(others) > 1 && slices.ContainsFunc(side, (*incarnation).isPrimary) {
		sick = slices.Concat(side, others)
	}
	isolates := len(side) == 1 && len(others) == len(c.fullNodes())-1 && s.Args[2] == "both" && kind != "flap"
	defer c.begin(trouble{slows: true, pause: pauseForSilence, silences: isolates, sick: sick})()
	c.cutWays(side, others, s)
}

func (c *cluster) cutWays(side, others []*incarnation, s Step) {
	ways, kind := s.Args[2], s.Args[3]
	each := func(do func(from, to netip.Addr)) {
		for _, l := range side {
			c.along(l, others, ways, func(from, to *host) { do(from.addr, to.addr) })
		}
	}
	switch kind {
	case "flap":
		c.flap(each, s)
	case "reject":
		each(c.net.Reject)
		time.Sleep(s.time(4))
	default:
		each(c.net.Block)
		time.Sleep(s.time(4))
	}
	each(c.net.Heal)
	c.speedUpClients()
}

// linkMemory is how long a link fault counts as evidence against a primary.
const linkMemory = 10 * time.Second

// cutFromPrimary returns the nodes that need not serve while the link between a and b is down. If
// one end is the primary, that is the other end. The primary is included if another of its links
// failed recently, because it may then be blamed and step down.
func (c *cluster) cutFromPrimary(a, b *incarnation) []*incarnation {
	if b.replicator().IsActivePrimary() {
		a, b = b, a
	}
	if !a.replicator().IsActivePrimary() {
		return nil
	}
	for _, third := range c.fullNodes() {
		harmed := time.Duration(c.hosts[a.host].harmed[third.host].Load())
		if third != b && harmed > 0 && c.now() < harmed+linkMemory {
			return []*incarnation{a, b}
		}
	}
	return []*incarnation{b}
}

// noteHarm records that the link between two hosts has been in trouble up to now.
func (c *cluster) noteHarm(a, b int) {
	c.hosts[a].harmed[b].Store(int64(c.now()))
	c.hosts[b].harmed[a].Store(int64(c.now()))
}

// flap alternates between dropping or rejecting packets and passing them, at random intervals.
func (c *cluster) flap(each func(func(from, to netip.Addr)), s Step) {
	random, end := rand.New(rand.NewPCG(c.p.Seed, uint64(s.At))), c.now()+s.time(4)
	wait := func(most time.Duration) { time.Sleep(min(time.Duration(random.Int64N(int64(most))), end-c.now())) }
	for c.now() < end {
		each([]func(from, to netip.Addr){c.net.Block, c.net.Reject}[random.IntN(2)])
		wait(2500 * time.Millisecond)
		each(c.net.Heal)
		wait(500 * time.Millisecond)
	}
}

// process returns the incarnation's process number for the seeded runtime. Number 0 is the
// simulator itself.
func (l *incarnation) process() uint8 { return uint8(1 + l.number%255) }

// addPauses adds n to the number of pauses in progress, and pauses or resumes the process
// accordingly. A killed process always runs, so that its goroutines can exit.
func (l *incarnation) addPauses(n int32) {
	pauseProcess(l.process(), l.pauses.Add(n) > 0 && !l.out.dead.Load())
}

// freeze suspends a process for a while. With the argument "machine" it also cuts the host's
// network; otherwise the kernel still accepts connections and data.
func (c *cluster) freeze(l *incarnation, others []*incarnation, s Step) {
	defer c.begin(trouble{slows: true, pause: pauseForSilence, silences: true, sick: c.stoppedWith(l, others)})()
	if s.Args[1] == "machine" {
		c.blockHost(l.host, true)
		defer c.blockHost(l.host, false)
	}
	l.addPauses(1)
	time.Sleep(time.Microsecond) // its goroutines reach their next wait
	reconciled := l.replicator().Changed()
	time.Sleep(s.time(2))
	select {
	case <-reconciled:
		if seeded && !l.leaving.Load() {
			c.reportViolation("simulator: %s has run while it stood still", l)
		}
	default:
	}
	l.addPauses(-1)
	for _, other := range others {
		c.noteHarm(l.host, other.host)
	}
	c.speedUpClients()
}

// stoppedWith returns the nodes that need not serve while l is suspended.
func (c *cluster) stoppedWith(l *incarnation, others []*incarnation) []*incarnation {
	if c.p.hasArbiter() {
		return []*incarnation{l}
	}
	return append(losers([]*incarnation{l}, others), l)
}

// pause imitates a suspended host by partitioning it while its clients are idle. The clients resume
// just before the network does.
func (c *cluster) pause(l *incarnation, others []*incarnation, lasts time.Duration) {
	defer c.begin(trouble{slows: true, pause: pauseForSilence, silences: true, sick: c.stoppedWith(l, others)})()
	c.partitionIdle(l, lasts)
}

func (c *cluster) partitionIdle(l *incarnation, lasts time.Duration) {
	h := &c.hosts[l.host]
	h.idle.Store(int64(c.now() + lasts - 10*time.Millisecond))
	c.blockHost(l.host, true)
	time.Sleep(lasts)
	c.blockHost(l.host, false)
	c.speedUpClients()
}

// throttle imitates a CPU quota by letting the process run for a tenth of each period. All hosts
// must keep serving, the throttled host by relaying to the primary.
func (c *cluster) throttle(l *incarnation, others []*incarnation, period, lasts time.Duration) {
	defer c.begin(trouble{slows: true, pause: pauseForSilence, repeats: true})()
	for end := c.now() + lasts; c.now() < end; time.Sleep(period / 10) {
		l.addPauses(1)
		time.Sleep(period - period/10)
		l.addPauses(-1)
	}
	for _, other := range others {
		c.noteHarm(l.host, other.host)
	}
}

// failover requests a failover on l, and checks that it succeeds unless another fault overlaps it.
func (c *cluster) failover(l *incarnation) {
	defer c.begin(trouble{pause: pauseForExit})()
	var to string
	if !l.replicator().IsActivePrimary() && !c.p.isWitness(l.host) && !c.p.isEphemeral(l.host) {
		to = fmt.Sprint("h", l.host)
	}
	whole, before := c.degraded() == "" && !c.hasJustifiedProbation() && len(c.dataNodes()) > 1, l.replicator().View().Epoch()
	_, err := l.node.Failover(context.Background(), to)
	e, _ := c.openEpisode()
	moved := err == nil && l.replicator().View().Epoch() != before
	if whole && len(e.troubles) == 1 && !moved {
		c.reportViolation("failover: %s has asked for %q in vain: %v", l, to, err)
	}
}

// stepClock sets a host's clock off by the given amount, which justifies no waits. It also writes a
// key whose TTL must survive the step and all later failovers. If all hosts may terminate, only
// their clocks can measure the downtime, so the key then gets a TTL longer than any step.
func (c *cluster) stepClock(l *incarnation, off time.Duration) {
	a := &application{c: c, life: c.dataNodes()[0]}
	defer a.hangUp()
	key, ttl := "clock"+a.unique(), maxStep/10
	if c.p.does("outage") || c.p.count("end") > 1 {
		ttl = 10 * maxStep
	}
	o := a.send(ownWrite(), fmt.Sprint("SET ", key, " 1 PX ", ttl.Milliseconds()))
	c.hosts[l.host].skew.Store(int64(off))
	if o.answered() && !c.p.Set.FullMemory { // a full cache may evict it
		a.establish(expectedReply{o, []string{"GET " + key}, "1"})
	}
}
