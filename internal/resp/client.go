// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/collection"
	"lateral/internal/resp/wire"
)

// A client is one connection. Its goroutine reads requests, carries them out and answers.
// Messages and invalidations wait in pushes until the answers to all requests read so far are
// written, so that a client never receives the invalidation of a key before the answer with
// the older value. Messages that were queued before a request are sent before its answer: none
// arrives after the reply to UNSUBSCRIBE.
type client struct {
	f    *Front
	id   uint64
	conn net.Conn
	sock *sock // conn, if an event loop can serve it
	from netip.Addr
	born int64 // second

	caller  uint64       // id, unique among all listeners of the node
	active  atomic.Int64 // second of the last request
	writing atomic.Int64 // second in which the client last read some of the pending output, 0: nothing is pending
	stalled atomic.Bool  // no requests are read until the client has read more output
	outside atomic.Int64 // second since which it has been unauthenticated, plus one; 0: it is authenticated
	name    label
	lib     [2]label                                // name, version
	blocked atomic.Pointer[context.CancelCauseFunc] // ends the command that blocks
	waits   atomic.Bool                             // for others, by a WAIT or a pause: it does not count as idle
	looks   atomic.Bool                             // it may only read
	listens atomic.Bool                             // it has subscribed or redirects to itself: it is never closed as idle

	batch   [][][]byte // the requests that are being carried out
	pending [][][]byte // of batch, from the current request on
	series  series
	popped  [1]*collection.Member // saves a pop an allocation
	keys    []string              // their keys

	mu       sync.Mutex // held from the first request read to the last answer written; guards the fields below
	in       wire.Reader
	out      wire.Writer
	ctx      context.Context
	cancel   context.CancelFunc
	loop     eventLoop // the loop whose goroutine carries out the requests; nil: the client has its own, which may block
	inside   bool      // it holds the gate, shared
	now      int64     // ms, when it last entered the gate or began a run of writes
	repeated *command  // the last of the batch that held the gate; a run of one command shares now
	db       *database
	lost     string // why no database is selected, as a Redis error; "": db is selected
	authed   bool
	ending   bool // close when the answers are written
	silence  silence

	load       loadState
	tx         transaction
	execing    bool     // EXEC or a script is carried out
	script     *running // that script
	subs       int      // channels and patterns
	heard      [subscriptionKinds]map[string]bool
	heardBytes int // of their names
	track      trackState

	forwarded forwarded
	early     bytes.Buffer // requests that arrived while it was blocked

	// Of the current command.
	waiter       *waiter                 // it is about to block
	parsed       *blockingRead           // it is only parsed, into this
	fetched      map[place]cache.Element // elements that were not in memory, from disks, remote tiers or peers
	fetchedBytes int                     // of its values
	wroteAt      int64                   // no later than the first of the writes in wrote
	wrote        []*region               // regions with Acks that were written to
	written      []*region               // every region that this client has written to, for WAIT
	changed      []*region               // regions written to since the last answers were sent, if regions are watched

	call     leaderCall
	sample   sample
	lastLife lifetime
	tally    tally
	pushes   pushes
	output   output
}

// awaitScript is called when a client finds the gate locked. If a slow script holds it, the
// other clients of the loop get another goroutine: one of them may send SCRIPT KILL.
func (c *client) awaitScript() {
	if r := c.f.scripts.running.Load(); r != nil && r.c != c && c.loop != nil {
		select {
		case <-r.done:
		case <-r.slow:
			c.mayWait()
		}
	}
}

// An eventLoop carries out the requests of many clients in one goroutine, and sends their
// writes to peers together.
type eventLoop interface {
	hold(r *region) // records a write that has not been sent to peers
	tellMany()      // sends the recorded writes, if there are many
	tell()          // sends the recorded writes
	pass(c *client) // gives the loop to another goroutine; this one stays with the client
}

// A label is text about a client that others may read while it works.
type label struct{ p atomic.Pointer[string] }

func (l *label) set(s string) { l.p.Store(&s) }

func (l *label) String() string {
	if p := l.p.Load(); p != nil {
		return *p
	}
	return ""
}

func (c *client) addr() string {
	if a := c.conn.RemoteAddr().String(); a != "" && a != "@" {
		return a
	}
	return c.laddr()
}

// laddr is the local address of the connection; a unix socket is written as Redis does.
func (c *client) laddr() string {
	a := c.conn.LocalAddr()
	if a.Network() == "unix" {
		return a.String() + ":0"
	}
	return a.String()
}

// enter takes the gate, shared. The client keeps it until it blocks: for more requests, for a
// peer, or for a client that does not read.
func (c *client) enter() {
	if !c.inside {
		if !c.f.gate.TryRLock() {
			c.tell()
			c.awaitScript()
			c.f.gate.RLock()
		}
		c.inside, c.now = true, c.db.base.Now()
	}
}

// lock takes the gate exclusively.
func (c *client) lock() {
	c.exit()
	if !c.f.gate.TryLock() {
		c.tell()
		c.awaitScript()
		c.f.gate.Lock()
	}
}

// more reports whether a write to a region is sent to peers later, together with others.
func (c *client) more(r *region) bool {
	if c.loop == nil {
		return false
	}
	c.loop.hold(r)
	return true
}

// tell sends the recorded writes to peers. It is called before the client blocks for anything
// but output.
func (c *client) tell() {
	if c.loop != nil {
		c.loop.tell()
	}
}

func (c *client) exit() {
	if c.inside {
		c.inside = false
		c.f.gate.RUnlock()
	}
}

// mayWait is called before anything that may block: it releases the gate and the loop, so that
// no other client waits.
func (c *client) mayWait() {
	c.exit()
	c.load.checked = nil
	if c.loop != nil {
		c.loop.pass(c)
		c.loop = nil
	}
}

// write hands b to the client's socket, or to the pending output; with own the buffer is no
// longer the caller's. It returns false when the connection has ended. It blocks only if more
// than OutputLimit is pending.
func (c *client) write(b []byte, own bool) bool {
	c.f.count.out.Add(int64(len(b)))
	if c.output.full() {
		c.mayWait()
		c.output.wait()
	}
	return c.output.add(b, own) == nil
}

// otherwise answers HELP, an unknown subcommand, or a wrong number of arguments.
func (c *client) otherwise(args [][]byte) {
	cmd := c.f.table.lookup(args[0])
	name := strings.ToLower(string(args[1][:min(len(args[1]), 128)]))
	switch subs := cmd.subcommands(); {
	case name == "help" && len(args) == 2:
		c.out.Array(len(subs) + 2)
		c.out.Simple(cmd.name + " <subcommand> [<arg> ...]. Subcommands of lateral are:")
		for _, s := range subs {
			c.out.Simple(strings.ToUpper(s))
		}
		c.out.Simple("HELP")
	case name == "help" || slices.Contains(subs, name):
		c.out.Error(wrongNumber(cmd.name + "|" + name))
	default:
		c.out.Error(fmt.Sprintf("ERR unknown subcommand '%.128s'. Try %s HELP.", args[1], cmd.name))
	}
}

// refuse answers with an error. In a transaction it makes EXEC fail.
func (c *client) refuse(why string) {
	if c.tx.open {
		c.tx.failed = true
	}
	c.out.Error(why)
}

// fail answers with an error of a region.
func (c *client) fail(err error) {
	if errors.Is(err, cache.ErrTooLarge) {
		c.f.count.over.Add(1)
	}
	if errors.Is(err, cache.ErrLoading) {
		c.f.logLoading(err)
		c.out.Error(errLoading)
		return
	}
	code := "ERR "
	switch {
	case errors.Is(err, cache.ErrObserved):
		code = "READONLY " // as a replica of Redis answers
	case errors.Is(err, cache.ErrNoMajority):
		code = "CLUSTERDOWN " // clients may repeat the command
	case errors.Is(err, cache.ErrInDoubt):
		code = "INDOUBT " // unknown to clients, so they do not
	case errors.Is(err, cache.ErrFull):
		code = "OOM "
	}
	c.out.Error(code + err.Error())
}

// hints say what to do instead of Redis commands that are not supported.
var hints = []struct{ names, hint string }{
	{"xgroup xreadgroup xack xpending xclaim xautoclaim xinfo xsetid", "streams have no consumer groups; read them with XREAD"},
	{"pfadd pfcount pfmerge geoadd geopos geosearch", "this type is not supported"},
	{"hexpire hpexpire hexpireat hpexpireat httl hpttl hexpiretime hpexpiretime hpersist hgetex hsetex", "a field has no lifetime of its own; give the hash one with EXPIRE, or each field a key"},
	{"fcall function", "functions are not supported; scripts are (EVAL)"},
	{"cluster readonly readwrite asking", "this is no Redis Cluster; every node of the mesh answers for every key: connect without cluster mode"},
	{"replicaof slaveof psync sync replconf", "nodes of the mesh find each other; there is nothing to replicate by hand"},
	{"save bgsave bgrewriteaof shutdown debug monitor module acl swapdb migrate dump restore", "lateral has no such thing"},
}

// hint returns what to do instead of a Redis command that is not supported.
func hint(name string) string {
	for _, h := range hints {
		if slices.Contains(strings.Fields(h.names), name) {
			return "(lateral: " + h.hint + "; see docs/resp.md)"
		}
	}
	return ""
}
