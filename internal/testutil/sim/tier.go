// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/db/backing"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/valkeytest"
)

// This file generates and runs plans for a default cluster with a backing tier (tier_server.go).
// They use the clients and checkers of flavour default, and these additional steps:
//
//	tier on, tier off         lateral tier, on any host; it may be refused
//	tier cut ROLE HOW FOR     the ways between the tier and the primary, a follower or all drop or reject packets
//	tier lag ROLE TIME FOR    the way from that host to the tier has such a delay
//	tier break ROLE           its connections with the tier break
//	tier late TIME FOR        each write loses its connection, and arrives after that time
//	tier twice TIME FOR       each write arrives once more after that time
//	tier reshard KEY PAUSE    the slots around a key move to another master, with a pause before each key
//	tier slow RATE FOR        the links to the tier carry so many kB a second, and a client stores a value that needs that time
//	tier full FOR             the masters are over their maxmemory
//	tier failover N           the replica of a master takes its place
//	tier promote N LAG TIME   a replica with such a lag is promoted, and its master accepts writes for that time
//	tier force N LAG TIME     like promote, but also while slots move, so that the moved keys may be lost
//	tier reboot N OFF FOR     a master and a Sentinel crash, boot after the time OFF, and are unaware of the failover
//	tier mislead N OFF FOR    such a reboot, after which only the outdated Sentinel answers
//	tier isolate N TIME FOR   a master and a Sentinel are partitioned from the others, which fail over after that time
//	tier sentinel N HOW FOR   a Sentinel is down or frozen
//	tier replica N HOW FOR    the replica of a master is down or stuck
//	tier down N FOR           a master is down, and returns with all its keys
//	tier lose N TIME          a master restarts without its last writes
//	tier evict N              a master evicts the keys of database 0
//
// Each host evicts keys at random whenever the tier allows it. At the end the tier is turned off,
// after which all replicas must be equal.

const tierFlavour = "tier"

func (p *Plan) hasTier() bool { return p.Flavour == tierFlavour }

func (m *maker) tierCluster() {
	s := m.defaultSettings()
	s.FullMemory = false // its hosts evict all the time anyway
	s.Compares = false   // with a tier, the replicas cache different keys
	s.Lights, s.Bound = m.pick(80, 20), 1000
	m.startHosts(s, 65, 15, 20)
	m.add(m.between(2*setupTime, m.span), "tier", "on")
	m.span += 300 * time.Millisecond
	m.await()
	for range 1 + m.IntN(3) {
		draw := []func() time.Duration{m.tierTrouble, m.tierTakeover, m.tierSwitch, m.hostTrouble, m.cutTrouble, m.tierHandover}[m.pick(15, 25, 15, 15, 10, 20)]
		var lasts time.Duration
		if m.chance(70) {
			lasts = m.valkeyTrouble()
			m.span += m.between(0, 100*time.Millisecond)
		}
		m.span += max(draw(), lasts) + aftermath
		m.await()
	}
	if m.chance(20) {
		m.tierLoss()
	}
}

// valkeyTrouble adds a Valkey fault that loses no data. The caller adds another fault right after
// it.
func (m *maker) valkeyTrouble() (lasts time.Duration) {
	lasts, after := m.roughly(20*time.Millisecond, 500*time.Millisecond), m.roughly(20*time.Millisecond, 2*time.Second)
	switch m.pick(16, 16, 16, 7, 20, 6, 8, 1, 30, 5, 10) {
	case 0:
		m.add(m.span, "tier", "late", after, lasts)
	case 1:
		m.add(m.span, "tier", "twice", after, lasts)
	case 2:
		m.waitAfterTierStep(forcedFailovers...)
		m.add(m.span, "tier", "reshard", m.oneOf("count", "lock", "c:queue", "c:log", fmt.Sprint(m.IntN(100))), lasts/20)
	case 3:
		m.add(m.span, "tier", "failover", m.IntN(3))
	case 4:
		lasts *= 3
		m.waitAfterTierStep("reshard")
		m.add(m.span, "tier", "promote", m.IntN(3), m.roughly(0, 300*time.Millisecond), lasts)
	case 5:
		m.add(m.span, "tier", "replica", m.IntN(3), m.oneOf("down", "stuck"), 3*lasts)
	case 6:
		lasts *= 2
		m.add(m.span, "tier", "full", lasts)
	case 7: // longer than any time limit of a request
		lasts = m.between(6*time.Second, 7*time.Second)
		m.add(m.span, "tier", "slow", 1000, lasts)
	case 8:
		before := m.roughly(100*time.Millisecond, 1500*time.Millisecond)
		lasts = m.between(500*time.Millisecond, 2*time.Second)
		m.waitAfterTierStep("reshard")
		machine := m.pick(70, 15, 15) // mostly the machine that the tier's setting lists first
		m.add(m.span, "tier", m.oneOf("reboot", "mislead", "isolate"), machine, before, lasts)
		// The caller's fault comes either during the failover, or when there are two masters.
		if m.chance(50) {
			m.span += before
		} else {
			lasts += before
		}
	case 9:
		lasts *= 3
		m.add(m.span, "tier", "sentinel", m.IntN(3), m.oneOf("down", "frozen"), lasts)
	default:
		m.add(m.span, "tier", "down", m.IntN(3), 3*lasts)
	}
	return lasts
}

// forcedFailovers are the steps that replace a master without its cooperation, and lose no data.
var forcedFailovers = []string{"promote", "reboot", "mislead", "isolate"}

// waitAfterTierStep delays the next step until every earlier tier step of the given kinds has
// settled. It keeps a resharding and a forced failover apart, in either order. If the two overlap,
// Valkey can lose keys that it is moving, which only tierLoss is meant to cause. If both happen
// between two checks of the primary, it cannot know that they did not overlap, so it must report a
// possible loss.
func (m *maker) waitAfterTierStep(kinds ...string) {
	const settled = 5 * time.Second
	for _, s := range m.p.Steps {
		if s.Verb == "tier" && slices.Contains(kinds, s.Args[0]) {
			m.span = max(m.span, s.At+settled)
		}
	}
}

// tierHandover adds a requested failover while replies are waiting for a slow tier.
func (m *maker) tierHandover() (lasts time.Duration) {
	lasts = 300 * time.Millisecond
	m.add(m.span, "tier", "lag", "all", m.roughly(2*time.Millisecond, 30*time.Millisecond), lasts)
	m.add(m.span+m.between(0, lasts/2), "failover", m.role())
	return lasts
}

// tierLoss makes Valkey lose data. It must be the plan's last event, because no answer after a
// reported loss can be checked. The primary may terminate before it notices the loss.
func (m *maker) tierLoss() {
	// No client may abandon writes, because only a complete ledger shows which of them ran.
	m.p.Set.Timeout = 0
	reshards := m.chance(50)
	if reshards {
		m.add(m.span, "tier", "reshard", m.oneOf("count", "lock", "c:queue", "c:log"), m.roughly(time.Millisecond, 50*time.Millisecond))
		m.span += m.roughly(time.Millisecond, time.Second)
	}
	switch {
	case reshards && m.chance(50):
		lag, lasts := m.roughly(10*time.Millisecond, time.Second), m.roughly(0, time.Second)
		m.add(m.span, "tier", "force", m.IntN(3), lag, lasts)
		m.span += lasts
	case m.chance(20):
		m.add(m.span, "tier", "evict", m.IntN(3))
	default:
		m.add(m.span, "tier", "lose", m.IntN(3), []time.Duration{m.roughly(time.Millisecond, 200*time.Millisecond), m.roughly(0, 3*time.Second), time.Hour}[m.pick(60, 25, 15)])
	}
	if m.chance(50) {
		m.span += m.hostTrouble()
	}
	m.span += aftermath
	m.await()
}

func (m *maker) tierTrouble() (lasts time.Duration) {
	role := m.oneOf("primary", "primary", "follower", "all")
	lasts = m.roughly(100*time.Millisecond, 3*time.Second)
	switch m.pick(50, 35, 15) {
	case 0:
		m.add(m.span, "tier", "cut", role, m.oneOf("drop", "reject"), lasts)
	case 1:
		m.add(m.span, "tier", "lag", role, m.roughly(10*time.Millisecond, 200*time.Millisecond), lasts)
	default:
		m.add(m.span, "tier", "break", role)
	}
	return lasts
}

// tierTakeover replaces a primary whose last writes have not reached the tier.
func (m *maker) tierTakeover() (lasts time.Duration) {
	lasts = m.roughly(10*time.Millisecond, 600*time.Millisecond)
	m.add(m.span, "tier", "cut", "primary", "drop", lasts+time.Second)
	switch m.pick(60, 20, 20) {
	case 0:
		m.add(m.span+lasts, "end", "primary", m.oneOf("exit", "crash"), m.roughly(0, time.Second))
	case 1:
		m.add(m.span+lasts, "failover", m.role())
	default:
		m.add(m.span+lasts, "freeze", "primary", "machine", m.roughly(time.Second, 4*time.Second))
	}
	return lasts + time.Second
}

// tierSwitch turns the tier off and on again, often during another fault.
func (m *maker) tierSwitch() (lasts time.Duration) {
	lasts = m.roughly(0, time.Second)
	m.add(m.span, "tier", "off")
	m.add(m.span+lasts, "tier", "on")
	if m.chance(60) {
		m.span += m.between(0, 150*time.Millisecond)
		lasts = max(lasts, []func() time.Duration{m.hostTrouble, m.cutTrouble}[m.IntN(2)]())
	}
	return lasts
}

func (c *cluster) tierStep(s Step) {
	c.note(s.String())
	c.speedUpClients()
	switch s.Args[0] {
	case "on":
		c.askTier(s, tierOnRequest(c.p))
	case "off":
		c.askTier(s, backing.Request{Action: backing.TurnOff})
	case "cut", "lag", "break":
		c.strikeTier(s)
	case "slow":
		c.slowTier(s)
	default:
		c.strikeValkey(s)
	}
	c.speedUpClients()
}

// tierAftermath is how long errors may continue after a tier fault has ended, because hosts first
// have to reconnect.
const tierAftermath = 2 * time.Second

// beginTierFault allows clients to suffer the given harm, from now until tierAftermath after end is
// called.
func (c *cluster) beginTierFault(harm tierHarm) (end func()) {
	fault := &tierFault{period{c.now(), never}, harm}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tier.faults = append(c.tier.faults, fault)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		fault.to = c.now() + tierAftermath
	}
}

// strikeValkey injects a fault into the fake Valkey. Repeated commands, resharding, failovers and
// failing replicas justify no client errors or waits.
func (c *cluster) strikeValkey(s Step) {
	v := c.tier.valkey
	master, _ := strconv.Atoi(s.Args[1])
	prefix := "lateral:" + c.p.Set.Regions[0] + ":"
	switch s.Args[0] {
	case "late":
		defer c.beginTierFault(refusesAll)()
		v.Delay(s.time(1))
		time.Sleep(s.time(2))
		v.Delay(0)
	case "twice":
		v.Repeat(s.time(1))
		time.Sleep(s.time(2))
		v.Repeat(0)
	case "reshard":
		v.Reshard(prefix+s.Args[1], func() { time.Sleep(s.time(2)) })
	case "failover":
		if c.p.followsFailovers() {
			v.Failover(master)
		}
	case "promote":
		if c.p.followsFailovers() {
			v.SetReplicaLag(master, s.time(2))
			time.Sleep(s.time(2))
			v.Promote(master, s.time(3)*2/3, s.time(3)/3)
			v.SetReplicaLag(master, 0)
		}
	case "reboot", "mislead", "isolate":
		if c.p.followsFailovers() {
			c.outdateMaster(s, master)
		}
	case "sentinel":
		v.SetSentinels(map[string]valkeytest.SentinelState{"down": valkeytest.SentinelDown, "frozen": valkeytest.SentinelFrozen}[s.Args[2]], master)
		time.Sleep(s.time(3))
		v.SetSentinels(valkeytest.SentinelUp, master)
	case "force":
		if c.p.tierMasters() > 1 {
			c.noteTierLoss()
			v.SetReplicaLag(master, s.time(2))
			v.ForceFailover(master, s.time(3)*2/3, s.time(3)/3)
			v.SetReplicaLag(master, 0)
		}
	case "replica":
		v.SetReplica(master, map[string]valkeytest.ReplicaState{"down": valkeytest.ReplicaDown, "stuck": valkeytest.ReplicaStuck}[s.Args[2]])
		time.Sleep(s.time(3))
		v.SetReplica(master, valkeytest.ReplicaUp)
	case "full":
		defer c.beginTierFault(refusesGrowth)()
		v.SetFull(true)
		time.Sleep(s.time(1))
		v.SetFull(false)
	case "down":
		defer c.beginTierFault(refusesAll)()
		v.SetDown(master, true)
		time.Sleep(s.time(2))
		v.SetDown(master, false)
	case "lose":
		defer c.beginTierFault(refusesAll)()
		c.rush()
		c.noteTierLoss()
		v.Restart(master, s.time(2))
	case "evict":
		c.noteTierLoss()
		v.SetPolicy("allkeys-lru")
		v.Evict(master, prefix)
	}
}

// outdateMaster replaces master n, and then lets that server and Sentinel n answer as if nothing had happened.
func (c *cluster) outdateMaster(s Step, n int) {
	v := c.tier.valkey
	fail := v.Crash
	if s.Args[0] == "isolate" {
		fail = v.Partition
	}
	old := fail(n)
	if old == nil {
		return
	}
	time.Sleep(s.time(2))
	old.Replace()
	old.Boot()
	if s.Args[0] == "mislead" {
		v.SetSentinels(valkeytest.SentinelDown, n+1, n+2)
		defer v.SetSentinels(valkeytest.SentinelUp, n+1, n+2)
	}
	c.speedUpClients()
	time.Sleep(s.time(3))
	old.Rejoin()
}

func (c *cluster) noteTierLoss() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tier.lostAt, c.tier.brokenBefore = c.now(), len(c.broken)
}

// hidesNewMaster reports whether a step is a lag that keeps the hosts from reaching a new master
// within the tier's timeout. The old master refuses writes for that long, so the hosts refuse them
// too.
func (p *Plan) hidesNewMaster(s Step) bool {
	const trips = 4 // ask for the new master, connect to it, check its role, and check its owner
	timeout := tierOnRequest(p).Server.GetTimeout
	if s.Args[0] != "lag" || timeout == 0 || trips*2*s.time(2) < timeout { // no lag comes near the default timeout
		return false
	}
	return slices.ContainsFunc(p.Steps, func(other Step) bool {
		replacesMaster := other.Verb == "tier" && (other.Args[0] == "failover" || slices.Contains(forcedFailovers, other.Args[0]))
		return replacesMaster && s.At-tierAftermath < other.At && other.At < s.At+s.time(3)
	})
}

func (c *cluster) strikeTier(s Step) {
	struck := c.dataNodes()
	if role := s.Args[1]; role != "all" {
		l, _ := c.nodeWithRole(Step{At: s.At, Args: []string{role}})
		struck = slices.DeleteFunc(struck, func(other *incarnation) bool { return other != l })
	}
	harm := refusesAll
	if s.Args[0] != "cut" && !c.p.hidesNewMaster(s) {
		harm = delays
	}
	defer c.beginTierFault(harm)()
	server := c.hosts[tierHost].addr
	for _, l := range struck {
		switch addr := c.hosts[l.host].addr; {
		case s.Args[0] == "break":
			c.net.Cut(addr, server)
		case s.Args[0] == "lag":
			c.net.SetDelay(addr, server, s.time(2))
		case s.Args[2] == "reject":
			c.net.Reject(addr, server)
		default:
			c.net.Partition(addr, server)
		}
	}
	if s.Args[0] != "break" {
		time.Sleep(s.time(3))
	}
	for _, l := range struck {
		c.net.Heal(c.hosts[l.host].addr, server)
		c.net.SetDelay(c.hosts[l.host].addr, server, time.Millisecond)
	}
}

// slowTier stores one value that takes the whole time of the step to reach Valkey, and deletes it afterwards.
func (c *cluster) slowTier(s Step) {
	kB, _ := strconv.Atoi(s.Args[1])
	setRate := func(bytesPerSecond int) {
		for host := 1; host <= c.p.Nodes; host++ {
			c.net.SetRate(c.hosts[host].addr, c.hosts[tierHost].addr, bytesPerSecond)
			c.net.SetRate(c.hosts[tierHost].addr, c.hosts[host].addr, bytesPerSecond)
		}
	}
	defer c.beginTierFault(delays)()
	setRate(1000 * kB)
	defer setRate(0)
	ends := c.now() + s.time(2)
	c.sendToAnyCopy("SELECT 1", fmt.Sprint("SETRANGE large ", kB*int(s.time(2).Milliseconds()), " x"))
	time.Sleep(ends - c.now())
	c.sendToAnyCopy("SELECT 1", "DEL large")
}

// sendToAnyCopy ignores the replies, since the host that it chooses may fail meanwhile.
func (c *cluster) sendToAnyCopy(requests ...string) {
	hosts := c.dataNodes()
	if len(hosts) == 0 {
		return
	}
	if conn, err := c.dialRESP(hosts[0]); err == nil {
		defer conn.Close()
		conn.pipeline(requests...)
	}
}

// tierExcuses reports whether a tier fault justifies a call's delay or refusal. A tier fault never
// justifies an unknown outcome, unless the client itself timed out.
func (c *cluster) tierExcuses(o *call) bool {
	refused := refusedByTier(o.err) || (o.refused() && strings.Contains(o.reply, "remote tier"))
	excuses := func(f *tierFault) bool {
		switch {
		case o.ended < f.from || o.began > f.to:
			return false
		case f.harm == refusesGrowth:
			return refused && strings.Contains(o.reply, "no memory left") && !onlyShrinks(o)
		}
		return f.harm == refusesAll || !refused
	}
	return (o.err == nil || o.abandoned || refused) && slices.ContainsFunc(c.tier.faults, excuses)
}

// onlyShrinks reports whether Redis would run a call with its memory full.
func onlyShrinks(o *call) bool {
	name, _, _ := strings.Cut(o.request, " ")
	single := !strings.Contains(o.request, "; ")
	shrinks := slices.Contains([]string{"LPOP", "RPOP", "BLPOP", "BRPOP", "LMOVE", "BLMOVE", "XREADGROUP", "XACK", "DEL", "GETDEL", "EXPIRE", "PEXPIRE", "PERSIST", "RENAME"}, name)
	return (single && shrinks) || strings.HasPrefix(o.request, finishScript) || strings.HasPrefix(o.request, releaseScript)
}

// checkTierLoss reports whether the hosts report that the tier has lost keys. If so, it checks the
// calls up to the time of the loss. Otherwise the usual checkers apply, so an unreported loss shows
// up as a wrong answer.
func (c *cluster) checkTierLoss() (reported bool) {
	lostAt := c.tier.lostAt
	status := c.dataNodes()[0].node.Status().Order
	if status == nil || status.TierLoss == "" {
		return false
	}
	if lostAt == 0 {
		c.reportViolation("tier: nothing was lost, but: %s", status.TierLoss)
	}
	c.count("tier loss reported")
	later := slices.DeleteFunc(c.broken[c.tier.brokenBefore:], func(why string) bool {
		// Drop the wrong answers that clients reported after the loss.
		return strings.HasPrefix(why, "keys: ") || strings.HasPrefix(why, "TTL: ")
	})
	c.broken = c.broken[:c.tier.brokenBefore+len(later)]
	c.ordered.calls = slices.DeleteFunc(c.ordered.calls, func(o *call) bool { return o.began >= lostAt || o.object == "session" })
	for _, o := range c.ordered.calls {
		if o.ended >= lostAt {
			o.err = cache.ErrInDoubt
		}
	}
	c.checkLinearizable(nil)
	return true
}

// refusedByTier reports whether err from the Go API means that the tier refused the call, which
// then had no effect.
func refusedByTier(err error) bool {
	return err != nil && strings.Contains(err.Error(), "remote tier") && !errors.Is(err, cache.ErrNotReplicated)
}

// tierFailure reduces each reply that contains a tier error to that error, so that the call counts
// as refused. A transaction with such an error has written nothing.
func tierFailure(replies []string) []string {
	for i, reply := range replies {
		if at := max(strings.Index(reply, "-ERR "), strings.Index(reply, "-OOM ")); at > 0 && strings.Contains(reply, "remote tier") {
			replies[i] = reply[at:]
		}
	}
	return replies
}

// evictAtRandom repeatedly evicts random keys on each host, more often while the clients send at a
// high rate.
func (c *cluster) evictAtRandom() {
	random := rand.New(rand.NewPCG(c.p.Seed, tierHost))
	percent := []int{5, 30, 100}[random.IntN(3)]
	// In half of the runs, also ask the tier to confirm its log position early, as a flood of
	// writes would. Otherwise keys in constant use would never become evictable.
	hurries := random.IntN(2) == 0
	for !c.ordered.over.Load() {
		pause := 100 * time.Millisecond
		if c.now() < time.Duration(c.ordered.excited.Load()) {
			pause = 4 * time.Millisecond
		}
		time.Sleep(time.Duration(random.Int64N(int64(pause))))
		if hurries && random.IntN(4) == 0 {
			c.acting.Go(c.confirmTier)
		}
		for _, l := range c.dataNodes() {
			for _, region := range c.p.Set.Regions {
				l.evict(region, func() bool { return random.IntN(100) < percent })
			}
		}
	}
}

func (l *incarnation) evict(region string, chosen func() bool) {
	if !node.OfNode(l.node).HasRegion(region) || !l.loaded(region) {
		return
	}
	opened, err := l.node.Store(region)
	if err != nil {
		return
	}
	gate := l.replicator().CommandLock()
	gate.RLock() // keeps the tier's stage from changing
	defer gate.RUnlock()
	table, now := node.OfStore(opened).Keys.Table, opened.Now()
	if table.Role() != store.Independent {
		return
	}
	for _, key := range slices.Sorted(slices.Values(table.Keys(now, func(string) bool { return true }))) {
		if chosen() {
			table.EvictOlder(now, key, cache.Stamp{Time: math.MaxUint64}, math.MaxInt64/2)
		}
	}
}

// endTier turns the tier off after the last fault, and checks that this succeeds.
func (c *cluster) endTier() {
	const maxWait = time.Minute
	var report backing.Report
	for end := c.now() + maxWait; report.Stage != backing.Off; time.Sleep(100 * time.Millisecond) {
		if c.now() > end {
			c.reportViolation("tier: it cannot be turned off: %+v", report)
			return
		}
		report = c.askTier(Step{}, backing.Request{Action: backing.TurnOff})
	}
}

// flushDatabase writes a key to database 2, flushes that database, and checks that the key is gone
// on all hosts. No other workload uses database 2.
func (a *application) flushDatabase() {
	key := "flushed" + a.unique()
	o := a.send(ownWrite(), "SELECT 2", "RPUSH "+key+" x", "SELECT 0")
	if !o.answered() {
		return
	}
	time.Sleep(time.Duration(a.Int64N(int64(20 * time.Millisecond))))
	o = a.send(ownWrite(), "SELECT 2", "FLUSHDB", "SELECT 0")
	if o.answered() {
		a.establish(expectedReply{o, []string{"SELECT 2", "EXISTS " + key, "KEYS " + key, "SELECT 0"}, "OK 0  OK"})
	}
}
