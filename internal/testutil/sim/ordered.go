// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"
)

// Plans for the ordered regions OrdA and OrdB, which are the Redis databases 0 and 1. The seed does not
// decide which host is the primary, so their steps name roles.

const (
	orderedFlavour = "ordered"
	cutsFlavour    = "ordered-cuts"
)

// The longest pause of writes for each trouble. They hold for the default LinkTimeout.
const (
	pauseForCrash   = time.Second
	pauseForSilence = 3 * time.Second
)

func (p *Plan) isOrdered() bool { return p.has("OrdA") || p.isDefault() }

// orderedCluster replaces the settings and the starts that have been drawn.
func (m *maker) orderedCluster() {
	s := DefaultSettings()
	s.Regions, s.LinkTimeout, s.Member = []string{"OrdA", "OrdB"}, 5*time.Second, 3*time.Minute
	s.Log = []int{64, 4096}[m.pick(25, 75)]
	m.startHosts(s, []int{2, 3, 5}[m.pick(40, 45, 15)])
}

func (m *maker) startHosts(s Settings, hosts int) {
	m.p.Set, m.p.Steps, m.p.Nodes = s, nil, hosts
	m.warm, m.span = loadTime, 200*time.Millisecond
	m.eachWay(func(a, b int) {
		m.add(0, "delay", a, b, m.between(100*time.Microsecond, 5*time.Millisecond).Round(10*time.Microsecond))
	})
	late := m.chance(30)
	for n := 1; n <= m.p.Nodes; n++ {
		at := m.between(0, setupTime)
		if late && n == m.p.Nodes {
			at = m.between(2*setupTime, 2*time.Second)
		}
		m.add(at, "start", n)
	}
}

func (m *maker) role() string { return []string{"primary", "follower"}[m.pick(65, 35)] }

func (m *maker) roughly(from, to time.Duration) time.Duration {
	return m.between(from, to).Round(10 * time.Microsecond)
}

// advance moves the end of the plan past a trouble. Sometimes the next one begins before it is over.
func (m *maker) advance(lasts time.Duration) {
	if m.chance(35) {
		m.span += m.between(0, []time.Duration{20 * time.Millisecond, lasts}[m.IntN(2)])
		return
	}
	m.span += lasts + m.between(0, time.Second)
}

// ordered has the troubles through which clients cannot tell the cluster from one Redis server.
func (m *maker) ordered() {
	m.orderedCluster()
	breaks := m.chance(50)
	for range 1 + m.IntN(4) {
		m.advance(m.orderedTrouble(breaks, !breaks))
	}
	m.span += 1500 * time.Millisecond
}

// orderedTrouble draws one. A link that breaks while a dial takes half a second is a partition, so breaks
// and long delays are chosen apart.
func (m *maker) orderedTrouble(breaks, longDelays bool) (lasts time.Duration) {
	at, gap := m.span, m.roughly(0, 1500*time.Millisecond)
	kill := []string{"crash", "exit"}[m.IntN(2)]
	slowest := 170 * time.Millisecond
	if m.p.isDefault() { // with TLS a dial takes four round trips
		slowest = 40 * time.Millisecond
	}
	if longDelays {
		slowest = 700 * time.Millisecond
	}
	shares := []int{20, 20, 15, 10, 20, 30}
	if !breaks {
		shares = shares[:5]
	}
	switch m.pick(shares...) {
	case 0:
		m.add(at, "end", m.role(), "stop", gap)
	case 1:
		m.add(at, "end", m.role(), kill, gap)
	case 2:
		m.add(at, "end", "primary", []string{kill, "stop"}[m.pick(80, 20)], gap)
		m.add(at+m.between(0, 10*time.Millisecond), "end", "successor", kill, gap)
	case 3:
		gap += pauseForSilence
		m.add(at, "end", m.role(), "silence", gap)
	case 4:
		m.add(at, "lag", m.role(), m.ways(), m.roughly(20*time.Millisecond, slowest), gap)
	default:
		m.add(at, "break", m.role())
		return 300 * time.Millisecond
	}
	return gap + 300*time.Millisecond
}

func (m *maker) ways() string { return []string{"in", "out", "both"}[m.IntN(3)] }

// orderedCuts has the troubles in which each side goes on.
func (m *maker) orderedCuts() {
	m.orderedCluster()
	for range 1 + m.IntN(4) {
		lasts := m.roughly(100*time.Millisecond, 7*time.Second)
		switch m.pick(30, 25, 10, 20, 15) {
		case 0:
			m.add(m.span, "cut", m.role(), "all", m.ways(), lasts)
		case 1:
			m.add(m.span, "cut", m.role(), "one", m.ways(), lasts)
		case 2:
			m.split(m.span)
		case 3:
			m.add(m.span, "pause", m.role(), lasts)
		default:
			lasts = m.orderedTrouble(true, true)
		}
		m.advance(lasts)
	}
	m.span += 1500 * time.Millisecond
}

// A trouble excuses some waits of clients.
type trouble struct {
	from, to time.Duration
	pause    time.Duration // that it may add to a write
	sick     []*life       // which may hold their clients back
	compares bool          // survivors may recover by a comparison, which holds their clients and loses the replies under way
	crowded  bool          // it overlaps another, so too few hosts may be left to show which one is slow
}

// orderedRun is the state of a plan with ordered regions. cluster.mu guards its slices.
type orderedRun struct {
	troubles []trouble
	calls    []*call
	sessions []string     // keys that have been written, and that no client has tried to remove
	excited  atomic.Int64 // until when clients hurry, as something has just happened
	quiet    atomic.Int64 // until when clients send nothing
	facts    []fact
}

// recovered is by when a host that was left out serves again: its probation and some round trips.
const recovered = 4 * time.Second

func (c *cluster) noteTrouble(lasts time.Duration, next trouble) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next.from, next.to = c.now(), c.now()+lasts
	for i := range c.ordered.troubles {
		if t := &c.ordered.troubles[i]; t.to >= next.from {
			t.crowded, next.crowded = true, true
		}
	}
	c.ordered.troubles = append(c.ordered.troubles, next)
}

// excite has the clients hurry for a while. All the time would cost too much.
func (c *cluster) excite() { c.ordered.excited.Store(int64(c.now() + 40*time.Millisecond)) }

// playing returns the node that has a role, and the others in an order drawn from the step. It waits
// for a claimant, and returns nil if there is none.
func (c *cluster) playing(s Step) (chosen *life, others []*life) {
	plays := func(l *life) bool {
		if l.leaving.Load() {
			return false
		}
		state := l.order().Hello()
		switch s.Args[0] {
		case "primary":
			return state.Acting
		case "successor":
			return state.Claim != 0
		}
		return state.Claim == 0
	}
	for range 500 {
		all := c.alive()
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
	l, others := c.playing(s)
	if len(others) == 0 {
		return
	}
	c.mu.Lock()
	c.trace.add(fmt.Sprint(s, l))
	c.ordered.calls = append(c.ordered.calls, &call{kind: note, request: s.String(), life: l, began: c.now(), ended: c.now()})
	c.mu.Unlock()
	c.excite()
	switch s.Verb {
	case "end":
		c.restart(l, others, s.Args[1], s.time(2))
	case "break":
		c.noteTrouble(recovered, trouble{pause: pauseForCrash, sick: []*life{l, others[0]}})
		c.net.Cut(c.hosts[l.host].addr, c.hosts[others[0].host].addr)
	case "lag":
		c.lag(l, others, s)
	case "cut":
		if s.Args[1] == "one" {
			others = others[:1]
		}
		c.cutOff(l, others, s.Args[2], s.time(3))
	case "pause":
		c.pause(l, others, s.time(1))
	}
}

// restart ends a node and starts the next, unless no other could go on with all the data.
func (c *cluster) restart(l *life, others []*life, how string, gap time.Duration) {
	serves := func(o *life) bool { return !o.leaving.Load() && o.node.Ready() == nil }
	if !slices.ContainsFunc(others, serves) {
		return
	}
	// A host that returns and first meets another new process merges its files with that, which may bring back a
	// write that the running host never had. Flavour power-ordered has such merges.
	if c.p.isDefault() && !c.allServe() {
		return
	}
	l.leaving.Store(true)
	isBehind := func(o *life) bool { return o.node.Ready() != nil }
	compares := l.order().Acts() && slices.ContainsFunc(others, isBehind)
	switch how {
	case "silence":
		c.noteTrouble(pauseForSilence, trouble{pause: pauseForSilence, compares: compares})
		c.blockHost(l.host, true)
		how = "crash"
		time.AfterFunc(gap, func() { c.blockHost(l.host, false) })
	case "stop":
		c.noteTrouble(pauseForCrash, trouble{pause: pauseForCrash})
	default:
		c.noteTrouble(pauseForCrash, trouble{pause: pauseForCrash, compares: compares})
	}
	c.endService(l, how)
	time.Sleep(gap)
	<-l.gone
	if err := c.start(l.host); err != nil {
		c.breaks("start %d: %v", l.host, err)
	}
}

// endService ends a node with its RESP server and its disk.
func (c *cluster) endService(l *life, how string) {
	switch disk := c.power.disks[l.host]; {
	case how == "stop":
		l.node.AwaitSuccessors(c.ctx())
		l.closing.Store(int64(c.now()))
		l.stopRESP()
	case disk == nil:
	case how == "crash":
		disk.PowerFail(rand.New(rand.NewPCG(c.p.Seed, uint64(l.number))))
	default:
		disk.Kill()
	}
	c.end(l.host, how)
}

func (c *cluster) blockHost(n int, block bool) {
	for other := 1; other <= c.p.Nodes; other++ {
		switch {
		case other == n:
		case block:
			c.net.Partition(c.hosts[n].addr, c.hosts[other].addr)
		default:
			c.net.Heal(c.hosts[n].addr, c.hosts[other].addr)
		}
	}
}

// along calls a function for the ways into a host, out of it, or both.
func (c *cluster) along(l *life, others []*life, ways string, do func(from, to *host)) {
	for _, o := range others {
		if ways != "out" {
			do(&c.hosts[o.host], &c.hosts[l.host])
		}
		if ways != "in" {
			do(&c.hosts[l.host], &c.hosts[o.host])
		}
	}
}

func (c *cluster) lag(l *life, others []*life, s Step) {
	sick := []*life{l}
	loading := func(o *life) bool { return !o.wasReady() }
	// Neither of two can know which is the slow one. A primary may blame the first follower that it finds late.
	if l.order().Acts() || len(slices.DeleteFunc(slices.Clone(others), loading)) < 2 {
		sick = append(sick, others...)
	}
	c.noteTrouble(s.time(3)+recovered, trouble{pause: pauseForSilence, sick: sick})
	c.along(l, others, s.Args[1], func(from, to *host) { c.net.SetDelay(from.addr, to.addr, s.time(2)) })
	time.Sleep(s.time(3))
	c.along(l, others, s.Args[1], func(from, to *host) { c.net.SetDelay(from.addr, to.addr, time.Millisecond) })
}

func (c *cluster) cutOff(l *life, others []*life, ways string, lasts time.Duration) {
	c.along(l, others, ways, func(from, to *host) { c.net.Block(from.addr, to.addr) })
	time.Sleep(lasts)
	c.along(l, others, ways, func(from, to *host) { c.net.Heal(from.addr, to.addr) })
	c.excite()
}

// pause imitates a process that stands still: nothing passes, its clients send nothing, and its wall clock
// stops and then jumps. Its timers go on, as the bubble has only one time.
func (c *cluster) pause(l *life, others []*life, lasts time.Duration) {
	h := &c.hosts[l.host]
	h.frozen.Store(new(time.Now()))
	c.cutOff(l, others, "both", lasts)
	h.frozen.Store(nil)
}
