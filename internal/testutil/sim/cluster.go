// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral"
	"lateral/cache"
	"lateral/internal/app/node"
	"lateral/internal/db/membership"
	"lateral/internal/storage/limits"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/memnet"
)

// A cluster is what a plan happens to.
type cluster struct {
	p     *Plan
	net   *memnet.Net
	began time.Time
	hosts [MaxNodes + 1]host // by number, from 1
	lives []*life            // every incarnation that ever was
	log   *slog.Logger

	owner  atomic.Int32                  // host of the floating address; 0: each in turn
	turn   atomic.Int32                  // of the hosts that have it in turn, the last one
	linked map[memnet.Link]time.Duration // since when a connection was seen
	met    map[[2]int]time.Duration      // two lives by number, the larger first: when they had had one for long enough to be linked

	rolling atomic.Int32 // rolling restarts under way

	mu      sync.Mutex // guards what follows, and what lives have seen
	started int        // lives, including those that are being opened
	ops     []*Op
	source  source
	broken  []string       // what is wrong, in words
	events  []string       // see count
	working sync.WaitGroup // nodes that end
	acting  sync.WaitGroup // applications
	trace   trace
	ordered orderedRun
	power   powerRun
	tier    tierRun
	dir     string // of all disks; "": there are none
}

// A host is a machine on which incarnations follow each other.
type host struct {
	addr netip.Addr
	slow atomic.Int64 // ns before each read
	skew atomic.Int64 // ns that its wall clock is ahead
	now  *life        // who runs there; nil: nobody

	idle   atomic.Int64               // until when its clients send nothing
	harmed [MaxNodes + 1]atomic.Int64 // when its link with each host was last in trouble

	invitedBy []string // the addresses in its invitation, in flavour survival

	files string // where the node's disk is; "": it has none yet
	kept  []kept // what that has to have at the next start
}

// A life is one incarnation of a node.
type life struct {
	number int // of all lives, from 0
	host   int
	node   *lateral.Node
	member string // id of its endpoint when it began: another one since it has joined again
	out    *outlet
	stop   context.CancelFunc
	began  time.Duration
	ended  time.Duration // 0: it lives
	how    string        // crash, exit, stop
	left   time.Duration // stop: when that was done
	gone   chan struct{} // closed then
	closed error         // … with this result
	handed bool          // … which was nil
	seen   map[string]*sight
	ready  atomic.Bool // it was seen to be ready

	successors int // of a node that has handed over: how many others it could count on

	restored *life // whose disk it found

	// With ordered regions.
	stopRESP func()
	pauses   atomic.Int32 // that are under way
	leaving  atomic.Bool  // a step has begun to end it
	closing  atomic.Int64 // stop: when it began to hang up on its clients

	power powerLife
}

func (h *host) wallClock() time.Time {
	return time.Now().Add(time.Duration(h.skew.Load()))
}

// id is that of its endpoint now.
func (l *life) id() string { return l.node.Status().Endpoints[0].ID }

func (l *life) wasReady() bool {
	if !l.ready.Load() && l.node.Ready() == nil {
		l.ready.Store(true)
	}
	return l.ready.Load()
}

// lost reports whether the life may have ended since a time, and with it what
// it held. A node that shuts down takes part until it has said goodbye.
func (l *life) lost(since time.Duration) bool {
	if l.how == "stop" {
		return l.left == 0 || l.left >= since
	}
	return l.ended != 0 && l.ended >= since
}

func (l *life) String() string { return fmt.Sprintf("h%d.%d", l.host, l.number) }

// story says when the life began and how it ended.
func (l *life) story() string {
	if l.ended == 0 {
		return fmt.Sprintf("%s began at %v", l, l.began)
	}
	return fmt.Sprintf("%s began at %v; %s %v..%v with %d successors: %v", l, l.began, l.how, l.ended, l.left, l.successors, l.closed)
}

func newCluster(p *Plan, log *slog.Logger) *cluster {
	c := &cluster{p: p, net: memnet.New(), began: time.Now(), source: source{},
		linked: map[memnet.Link]time.Duration{}, met: map[[2]int]time.Duration{}}
	c.log = slog.New(divergenceChecker{log.Handler(), c})
	c.net.Seed(p.Seed + 1)
	for i := 1; i <= MaxNodes; i++ {
		c.hosts[i].addr = netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})
		if p.isInvited() {
			c.hosts[i].addr = defaultAddr(i)
		}
		c.net.Host(c.hosts[i].addr)
	}
	if p.hasStateDir() {
		c.newDisks()
	}
	c.owner.Store(1)
	c.net.Lead(floating, func(netip.Addr) netip.Addr {
		n := c.owner.Load()
		if n == 0 {
			n = 1 + c.turn.Add(1)%int32(c.p.Nodes)
		}
		return c.hosts[c.p.outer(int(n))].addr
	})
	return c
}

// floating is an address that hosts have in turn, as keepalived moves one, or at once, as
// those behind a load balancer do.
var floating = netip.AddrFrom4([4]byte{10, 0, 0, 100})

// now is the time since the plan began.
func (c *cluster) now() time.Duration { return time.Since(c.began) }

// alive returns who lives, in order of hosts.
func (c *cluster) alive() (out []*life) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.hosts {
		if l := c.hosts[i].now; l != nil {
			out = append(out, l)
		}
	}
	return out
}

// at returns who lives on a host, nil if nobody does.
func (c *cluster) at(n int) *life {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hosts[n].now
}

// startSoon starts a node when the port is free: one that stops keeps it until
// it has handed over what it has.
func (c *cluster) startSoon(n int) error {
	c.mu.Lock()
	var last *life
	for _, l := range c.lives {
		if l.host == n {
			last = l
		}
	}
	busy := last != nil && last.left == 0 && (last.how == "stop" || c.hosts[n].files != "") // or its files are open still
	c.mu.Unlock()
	if !busy {
		return c.start(n)
	}
	c.acting.Go(func() {
		<-last.gone
		if c.at(n) != nil {
			return // another start of the same node waited, too
		}
		if err := c.start(n); err != nil {
			c.breaks("start %d: %v", n, err)
		}
	})
	return nil
}

func (c *cluster) start(n int) error {
	h := &c.hosts[n]
	if c.at(n) != nil {
		return fmt.Errorf("node %d runs already", n)
	}
	cfg, err := c.config(n)
	if err != nil {
		return err
	}
	withDisk(cfg, h.files)
	c.invite(cfg, n)
	c.configureForTier(cfg)
	kept := h.kept
	c.mu.Lock()
	number := c.started
	c.started++
	c.mu.Unlock()
	l := &life{number: number, host: n, began: c.now(), seen: map[string]*sight{}, gone: make(chan struct{}),
		out: &outlet{Resolver: c.net, host: c.net.Host(h.addr).Process(), slow: &h.slow, multicast: c.p.Set.Multicast}}
	ctx, stop := context.WithCancel(context.Background())
	l.stop = stop
	config := lateral.Config{Service: "sim", Host: fmt.Sprint("h", n), CCF: cfg, Network: l.out, Now: h.wallClock, Logger: c.log.With("node", l)}
	if c.p.hasStateDir() {
		config.Network, config.StateDir = outletWithDisk{l.out, c.power.disks[n].Mount()}, stateDir
	}
	if c.p.isInvited() {
		config.MaxMemory, config.Now = defaultMemory, ticking(h.wallClock, c.p.Set.Tick)
	}
	if c.p.Set.FullMemory {
		config.MaxMemory = smallMemory
	}
	if c.p.isInvited() {
		c.power.disks[n].SetLoadDelay(c.p.Set.Load)
		ctx = node.WithLinkFirst(limits.WithHeap(ctx, serviceHeap{}), func() {})
	}
	defer enterProcess(enterProcess(l.process()))
	l.node, err = lateral.Open(membership.WithOrigin(ctx, c.originOf(n)), config)
	if err != nil {
		stop()
		return err
	}
	l.member = l.id()
	if c.p.isOrdered() || c.p.persists() || c.p.isSurvival() {
		if err := c.serveRESP(l); err != nil {
			return errors.Join(err, l.node.Close())
		}
	}
	enterProcess(0)
	if c.p.isOrdered() && !c.p.isWitness(n) {
		defer c.race(l)
	}
	if c.p.persists() && !c.p.isWitness(n) {
		defer c.use(l)
	}
	c.mu.Lock()
	c.lives = append(c.lives, l)
	h.now = l
	c.mu.Unlock()
	c.checkRestored(l, kept)
	return nil
}

// originOf lets only the first start of an invited host found a cluster, as lateral invite and lateral join do.
func (c *cluster) originOf(host int) membership.Origin {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !c.p.isInvited():
		return membership.Unmanaged
	case slices.ContainsFunc(c.lives, func(l *life) bool { return l.host == host }):
		return membership.Entered
	}
	return membership.Granted
}

// end has the node of a host leave the way that how says. It does not wait: a
// node that says goodbye takes its time.
func (c *cluster) end(n int, how string) {
	h := &c.hosts[n]
	l := c.at(n)
	if l == nil {
		return
	}
	c.leaveDisk(h, l, how)
	c.mu.Lock()
	h.now, l.how, l.ended = nil, how, c.now()
	c.mu.Unlock()
	switch how {
	case "crash":
		l.out.dead.Store(true)
		l.out.host.Kill()
		l.stop()
	case "exit":
		l.out.dead.Store(true)
		l.out.host.Exit()
		l.stop()
	}
	l.addPauses(0)
	if l.stopRESP != nil {
		c.working.Go(l.stopRESP)
	}
	c.working.Go(func() {
		err := l.node.Close()
		l.out.dead.Store(true)
		c.mu.Lock()
		l.left, l.closed, l.handed = c.now(), err, how == "stop" && err == nil
		if l.handed && !c.p.onDisk(n) { // what is on disk needs no successor
			l.successors = c.stayers(l)
		}
		c.mu.Unlock()
		close(l.gone)
		if l.handed && c.p.has("Ses") {
			c.checkHanded(l)
		}
	})
}

// links counts the connections between every two hosts.
func (c *cluster) links() map[[2]int]int {
	pairs := map[[2]int]int{}
	for _, l := range c.net.Established() {
		a, b := int(l.Dialler.Addr().As4()[3]), int(l.Listener.Addr().As4()[3])
		pairs[[2]int{min(a, b), max(a, b)}]++
	}
	return pairs
}

// meetTime is how long a connection lasts before its two ends count as linked.
const meetTime = time.Second

// notice notes who is linked with whom. A connection on which nobody has been
// heard, as who probes a silent address makes them, is no link.
func (c *cluster) notice() {
	now := map[memnet.Link]time.Duration{}
	for _, l := range c.net.Established() {
		if !l.Answered {
			continue
		}
		since, ok := c.linked[l]
		if !ok {
			since = c.now()
		}
		now[l] = since
		a, b := c.at(int(l.Dialler.Addr().As4()[3])), c.at(int(l.Listener.Addr().As4()[3]))
		if a == nil || b == nil || c.now()-since < meetTime {
			continue
		}
		pair := [2]int{max(a.number, b.number), min(a.number, b.number)}
		if _, ok := c.met[pair]; !ok {
			c.met[pair] = c.now()
		}
	}
	c.linked = now
}

// hadMet reports whether two lives had been linked by some time.
func (c *cluster) hadMet(a, b *life, by time.Duration) bool {
	at, ok := c.met[[2]int{max(a.number, b.number), min(a.number, b.number)}]
	return ok && at <= by
}

// ready reports whether the clients of sessions may be sent to a node: it has
// a link to each that lives, and has had the time to say hello on them. It
// need not have been given anything: a miss asks the peers.
func (c *cluster) ready(l *life) bool {
	links := c.links()
	for _, o := range c.alive() {
		if o != l && (links[[2]int{min(o.host, l.host), max(o.host, l.host)}] != 1 || c.now()-max(o.began, l.began) < 20*time.Millisecond+6*c.p.delay()) {
			return false
		}
	}
	return true
}

// close ends everything.
func (c *cluster) close() {
	c.net.HealAll()
	for _, l := range c.alive() {
		c.end(l.host, "exit")
	}
	c.working.Wait()
	if c.tier.valkey != nil {
		c.tier.valkey.Close()
	}
	if c.dir != "" {
		os.RemoveAll(c.dir)
	}
}

// replicated reports whether values of the region travel.
func replicated(region string) bool { return region != "Inv" && region != "Str" }

// keyOf reads a key as stories write it: "g/name" is in group g.
func keyOf(text string) string {
	if g, n, ok := strings.Cut(text, "/"); ok && n != "" {
		return cache.GroupKey(g, n)
	}
	return text
}

// covers reports whether a removal of what is a key, a prefix or a group ("g/")
// in the words of stories means a key.
func covers(what, key string) bool {
	switch {
	case what == "":
		return true
	case strings.HasSuffix(what, ":"), strings.HasSuffix(what, "/"):
		return strings.HasPrefix(key, what)
	}
	return what == key
}

func (p *Plan) has(region string) bool { return slices.Contains(p.Set.Regions, region) }

// A serviceHeap makes a node one without an application in its process. It measures nothing.
type serviceHeap struct{}

func (serviceHeap) DataLimit(limit int64) int64 { return limits.DataShare(limit) }
func (serviceHeap) Attach(*store.Budget)        {}
