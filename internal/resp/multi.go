// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"slices"

	"lateral/cache"
)

// A transaction has the commands that a client has queued since MULTI, and the keys that it
// watches.
type transaction struct {
	open, failed bool
	queued       []queued
	bytes        int
	watched      map[place]state
	watchedBytes int
}

// A state is what a watched key was. In invalidated regions, where values are not replicated,
// an absent key is about to be filled from its source. A removal by a client that has changed
// the source then counts as a change, though it finds nothing here.
type state struct {
	stamp    cache.Stamp // zero: there was nothing
	life     uint64      // version of its lifetime, which EXPIRE changes apart from the value
	removals uint64      // of a key that was absent, in an invalidated region
}

type queued struct {
	cmd  *command
	args [][]byte
}

// The limits of a transaction.
const (
	maxQueued      = 1 << 16  // commands
	maxQueuedBytes = 64 << 20 // of their arguments
)

func (c *client) runMulti(args [][]byte) {
	if c.tx.open {
		c.out.Error("ERR MULTI calls can not be nested")
		return
	}
	c.tx.open = true
	c.out.OK()
}

// queue keeps a command until EXEC.
func (c *client) queue(cmd *command, args [][]byte) {
	own := queued{cmd, make([][]byte, len(args))}
	for i, a := range args {
		own.args[i] = bytes.Clone(a)
		c.tx.bytes += len(a) + 24
	}
	if len(c.tx.queued) == maxQueued || c.tx.bytes > maxQueuedBytes {
		c.over("the transaction is too large: at most %d commands of %d MiB together", maxQueued, maxQueuedBytes>>20)
		return
	}
	c.tx.queued = append(c.tx.queued, own)
	c.out.Simple("QUEUED")
}

func (c *client) runDiscard(args [][]byte) {
	if !c.tx.open {
		c.out.Error("ERR DISCARD without MULTI")
		return
	}
	c.tx = transaction{}
	c.out.OK()
}

// runExec carries out the queued commands while no other client of this node touches data.
// Keys that are not in memory are fetched before.
func (c *client) runExec(args [][]byte) {
	tx := c.tx
	if !tx.open {
		c.out.Error("ERR EXEC without MULTI")
		return
	}
	c.tx = transaction{}
	if tx.failed {
		c.out.Error("EXECABORT Transaction discarded because of previous errors.")
		return
	}
	if len(tx.queued) > manyWords {
		c.mayWait()
	}
	db, lost := c.db, c.lost
	for _, q := range tx.queued {
		if q.cmd.flags&reads != 0 && !c.fetch(q.cmd, q.args) {
			c.db, c.lost = db, lost
			c.overFetched()
			return
		}
		if q.cmd.name == "SELECT" {
			c.selectDB(q.args[1]) // the keys that follow are fetched from this database
		}
	}
	c.db, c.lost = db, lost
	c.lock()
	defer c.f.gate.Unlock()
	c.now = c.db.base.Now()
	if tx.changed() {
		c.out.NullArray()
		return
	}
	c.execing = true
	defer func() { c.execing = false; c.track.forget() }()
	from, long := len(c.out.B), false
	c.out.Array(len(tx.queued))
	for _, q := range tx.queued {
		if c.track.on {
			c.track.before(c, q.cmd, q.args)
		}
		if c.lost != "" && q.cmd.touches() { // a SELECT of this transaction was refused
			c.out.Error(c.lost)
		} else {
			q.cmd.run(c, q.args)
		}
		if long = long || len(c.out.B)-from > c.f.c.AnswerLimit; long { // the transaction is completed all the same
			c.out.B = c.out.B[:from]
		}
	}
	if tx.fills() {
		tx.dropRemoved(c)
	}
	if long {
		c.over("the transaction was carried out; its answers have more than %d MiB: ask for less at once", c.f.c.AnswerLimit>>20)
	}
}

// watchFailed makes the next EXEC fail as if a key had changed.
func (tx *transaction) watchFailed(p place) {
	if tx.watched == nil {
		tx.watched = map[place]state{}
	}
	tx.watched[p] = state{stamp: cache.Stamp{Time: 1}} // no key has it
}

// changed reports whether a watched key has changed.
func (tx *transaction) changed() bool {
	for p, s := range tx.watched {
		if p.state() != s {
			return true
		}
	}
	return false
}

// fills reports whether a transaction only stores values.
func (tx *transaction) fills() bool {
	return !slices.ContainsFunc(tx.queued, func(q queued) bool {
		return !slices.Contains([]string{"SET", "SETEX", "PSETEX", "SETNX", "MSET"}, q.cmd.name)
	})
}

// dropRemoved removes values that were stored under keys that a peer has removed since changed
// was called: the gate excludes only the clients of this node.
func (tx *transaction) dropRemoved(c *client) {
	for p, s := range tx.watched {
		if s.stamp.IsZero() && p.invalidated() && p.r.Removals(p.name) != s.removals {
			p.r.Do(c.ctx, cache.Command{Op: cache.Remove, Origin: cache.LocalOnly, Key: p.name}) // it fails only when the node stops
		}
	}
}

func (p place) state() (s state) {
	if p.invalidated() {
		s.removals = p.r.Removals(p.name) // read before the element: a removal between them counts
	}
	e, _ := p.r.Get(p.r.Now(), p.name)
	if s.stamp = e.Stamp; e.Value.Form == cache.FormCollection {
		s.stamp = e.Version() // a late change by a peer leaves the stamp as it is
	}
	if !s.stamp.IsZero() {
		s.removals = 0
	}
	if e.Attr != nil {
		s.life = e.Attr.LifeFrom
	}
	return s
}

func (p place) invalidated() bool { return p.r.Mode() == "invalidate" }

func (c *client) runWatch(args [][]byte) {
	if c.tx.open {
		c.out.Error("ERR WATCH inside MULTI is not allowed")
		return
	}
	if len(c.tx.watched)+len(args)-1 > maxWatched || c.tx.watchedBytes+sizeOf(args[1:]) > maxWatchBytes {
		c.over("a client may watch %d keys of %d MiB together", maxWatched, maxWatchBytes>>20)
		return
	}
	if c.tx.watched == nil {
		c.tx.watched = map[place]state{}
	}
	for _, a := range args[1:] {
		p := c.at(a).keep()
		if _, ok := c.tx.watched[p]; !ok {
			c.tx.watched[p] = p.state()
			c.tx.watchedBytes += len(p.name)
		}
	}
	c.out.OK()
}

func (c *client) runUnwatch(args [][]byte) {
	c.tx.watched, c.tx.watchedBytes = nil, 0
	c.out.OK()
}
