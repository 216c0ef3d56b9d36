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
	case "end", "swap", "break", "lag", "cut", "pause", "freeze", "clock", "diverge", "throttle", "failover":
		c.ordered.striking.Go(func() { c.strike(s) })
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

// endOrdered ends the clients, once they have used the cluster that has recovered.
func (c *cluster) endOrdered() {
	c.ordered.striking.Wait()
	c.awaitRecovery()
	time.Sleep(aftermath)
	if c.p.hasTier() {
		c.endTier()
	}
	c.ordered.over.Store(true)
}

// playing returns the node that has a role, and the others in an order drawn from the step. It waits
// briefly for a primary, and returns nil if there is none. A witness counts as a follower.
func (c *cluster) playing(s Step) (chosen *life, others []*life) {
	plays := func(l *life) bool {
		return !l.leaving.Load() && l.order().IsActivePrimary() == (s.Args[0] == "primary")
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

// strike carries out a step that names a role.
func (c *cluster) strike(s Step) {
	if s.Args[0] == "light" {
		c.strikeLight(s)
		return
	}
	l, others := c.playing(s)
	if l == nil || !c.canBear(s.Verb) {
		return
	}
	if len(others) == 0 && s.Verb != "end" {
		return
	}
	c.note(fmt.Sprint(s, ": ", l, " of ", others))
	c.excite()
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
	case "diverge":
		c.diverge(l, others[0], s.time(1))
	}
}

// canBear reports whether the data and a majority of the votes outlast one more fault. Only nodes without
// state can lose either.
func (c *cluster) canBear(verb string) bool {
	e, open := c.openEpisode()
	switch {
	case verb == "clock": // the clock of the only host is the cluster's
		return !open
	case !c.p.Set.Stateless:
		return true
	case !open:
		return len(c.copies()) > 1
	case verb == "end":
		e.troubles = append(slices.Clone(e.troubles), trouble{ends: true})
		return e.leavesMajority()
	case verb == "cut", verb == "pause", verb == "freeze": // a node without state or invitation would found a cluster behind it
		return !slices.ContainsFunc(e.troubles, func(t trouble) bool { return t.ends })
	}
	return true
}

// losers returns the nodes that need not serve while some are cut off from the others.
func losers(side, others []*life) []*life {
	if len(side) == len(others) && side[0].order().IsActivePrimary() {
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

// along calls a function for the ways into a host, out of it, or both.
func (c *cluster) along(l *life, others []*life, ways string, do func(from, to *host)) {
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

func (c *cluster) lag(l *life, others []*life, s Step) {
	sick := losers([]*life{l}, others)
	if l.order().IsActivePrimary() && len(others) > 1 { // it may keep the role or lose it
		sick = append(sick, others...)
	}
	defer c.begin(trouble{pause: pauseForSilence, sick: sick})()
	c.delayWays(l, others, s)
}

func (c *cluster) delayWays(l *life, others []*life, s Step) {
	c.along(l, others, s.Args[1], func(from, to *host) { c.net.SetDelay(from.addr, to.addr, s.time(2)) })
	time.Sleep(s.time(3))
	c.along(l, others, s.Args[1], func(from, to *host) { c.net.SetDelay(from.addr, to.addr, time.Millisecond) })
	time.Sleep(s.time(2)) // for what is under way
}

func (c *cluster) cut(l *life, others []*life, s Step) {
	side, kind := []*life{l}, s.Args[3]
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
	if kind == "flap" && len(others) > 1 && slices.ContainsFunc(side, (*life).isPrimary) { // as with a slow primary
		sick = slices.Concat(side, others)
	}
	defer c.begin(trouble{pause: pauseForSilence, sick: sick})()
	c.cutWays(side, others, s)
}

func (c *cluster) cutWays(side, others []*life, s Step) {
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
	c.excite()
}

// linkMemory is for how long the trouble of a link counts against a primary.
const linkMemory = 10 * time.Second

// cutFromPrimary returns the node that loses its primary with one link, if there is one. A primary that has just had
// trouble with another link too may be taken for the faulty host, and hand over.
func (c *cluster) cutFromPrimary(a, b *life) []*life {
	if b.order().IsActivePrimary() {
		a, b = b, a
	}
	if !a.order().IsActivePrimary() {
		return nil
	}
	for _, third := range c.fullNodes() {
		harmed := time.Duration(c.hosts[a.host].harmed[third.host].Load())
		if third != b && harmed > 0 && c.now() < harmed+linkMemory {
			return []*life{a, b}
		}
	}
	return []*life{b}
}

// noteHarm records that the link between two hosts has been in trouble up to now.
func (c *cluster) noteHarm(a, b int) {
	c.hosts[a].harmed[b].Store(int64(c.now()))
	c.hosts[b].harmed[a].Store(int64(c.now()))
}

// flap has ways drop or reject packets, and pass them in between.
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

// process numbers a life for the runtime, where 0 is the simulator.
func (l *life) process() uint8 { return uint8(1 + l.number%255) }

// addPauses begins or ends a pause of the process. One that was killed runs on, so that its goroutines end.
func (l *life) addPauses(n int32) {
	pauseProcess(l.process(), l.pauses.Add(n) > 0 && !l.out.dead.Load())
}

// freeze stops a process, and with the word machine its kernel too, which otherwise still takes connections and bytes.
func (c *cluster) freeze(l *life, others []*life, s Step) {
	defer c.begin(trouble{pause: pauseForSilence, sick: stoppedWith(l, others)})()
	if s.Args[1] == "machine" {
		c.blockHost(l.host, true)
		defer c.blockHost(l.host, false)
	}
	l.addPauses(1)
	time.Sleep(time.Microsecond) // its goroutines reach their next wait
	reconciled := l.order().Changed()
	time.Sleep(s.time(2))
	select {
	case <-reconciled:
		if seeded && !l.leaving.Load() {
			c.breaks("simulator: %s has run while it stood still", l)
		}
	default:
	}
	l.addPauses(-1)
	for _, other := range others {
		c.noteHarm(l.host, other.host)
	}
	c.excite()
}

// stoppedWith returns the nodes that need not serve while one stands still.
func stoppedWith(l *life, others []*life) []*life { return append(losers([]*life{l}, others), l) }

// pause cuts a host off while its clients send nothing, until just before its network is back.
func (c *cluster) pause(l *life, others []*life, lasts time.Duration) {
	defer c.begin(trouble{pause: pauseForSilence, sick: stoppedWith(l, others)})()
	h := &c.hosts[l.host]
	h.idle.Store(int64(c.now() + lasts - 10*time.Millisecond))
	c.blockHost(l.host, true)
	time.Sleep(lasts)
	c.blockHost(l.host, false)
	c.excite()
}

// throttle is a CPU quota. All hosts have to serve meanwhile, the slow one through the primary.
func (c *cluster) throttle(l *life, others []*life, period, lasts time.Duration) {
	defer c.begin(trouble{pause: pauseForSilence})()
	for end := c.now() + lasts; c.now() < end; time.Sleep(period / 10) {
		l.addPauses(1)
		time.Sleep(period - period/10)
		l.addPauses(-1)
	}
	for _, other := range others {
		c.noteHarm(l.host, other.host)
	}
}

// failover has to succeed unless another trouble overlaps it.
func (c *cluster) failover(l *life) {
	defer c.begin(trouble{pause: pauseForExit})()
	var to string
	if !l.order().IsActivePrimary() && !c.p.isWitness(l.host) {
		to = fmt.Sprint("h", l.host)
	}
	whole, before := c.degraded() == "" && len(c.copies()) > 1, l.order().View().Epoch()
	_, err := l.node.Failover(context.Background(), to)
	e, _ := c.openEpisode()
	moved := err == nil && l.order().View().Epoch() != before
	if whole && len(e.troubles) == 1 && !moved {
		c.breaks("failover: %s has asked for %q in vain: %v", l, to, err)
	}
}

// stepClock sets a clock wrong, which excuses no wait. A key with a shorter TTL has to outlast that, and every
// later change of the primary, unless all hosts end and only their clocks know for how long.
func (c *cluster) stepClock(l *life, off time.Duration) {
	a := &application{c: c, life: c.copies()[0]}
	defer a.hangUp()
	key, ttl := "clock"+a.unique(), maxStep/10
	if c.p.does("outage") || c.p.count("end") > 1 {
		ttl = 10 * maxStep
	}
	o := a.send(ownWrite(), fmt.Sprint("SET ", key, " 1 PX ", ttl.Milliseconds()))
	c.hosts[l.host].skew.Store(int64(off))
	if o.answered() && !c.p.Set.FullMemory { // a full cache may evict it
		a.establish(fact{o, []string{"GET " + key}, "1"})
	}
}
