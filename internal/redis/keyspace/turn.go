// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"

	"lateral/internal/db/gate"
	"lateral/internal/db/order"
)

// A Turn is a session's right to write to ordered regions, which only the primary has. The session
// takes it before such a command, keeps it through a pipeline, and leaves it before it waits for its
// client or for other members. The replies of what it has written meanwhile are sent after one commit.
type Turn struct {
	order       *order.Order // nil: no region is ordered
	held        *order.Term
	uncommitted *order.Term // the first in which the session has run a command since its last commit
	ticket      uint64      // the largest of what it has read without the turn, and may not show yet; see NoteRead
	quorate     bool        // it has written under a minimum of replicas
	span        order.Span  // of the current command; see BeginSpan
}

// errNoTurn refuses a write that no caller has expected to reach an ordered region.
var errNoTurn = errors.New("this host is not the primary, so it cannot write a key of a database that the command does not name")

// Take takes the turn if this member is the primary.
func (t *Turn) Take() (taken bool) {
	if t.held != nil && t.held.Lasts() {
		return true
	}
	t.Leave()
	t.held = t.order.Executor.Enter()
	if t.uncommitted == nil {
		t.uncommitted = t.held
	}
	return t.held != nil
}

// Held reports whether the session has the turn.
func (t *Turn) Held() bool { return t.held != nil }

// Term returns that of the turn, or nil.
func (t *Turn) Term() *order.Term { return t.held }

// Leave gives the turn up, if the session has it.
func (t *Turn) Leave() {
	if t.held != nil {
		t.held = nil
		t.order.Executor.Leave()
	}
}

// mayWrite reports whether the session may write to a region now.
func (t *Turn) mayWrite(r *Region) bool { return !r.Ordered || t.held != nil }

// needsNote reports whether another member has to learn the event and the client of a write to a region.
func (t *Turn) needsNote(r *Region) bool { return r.Ordered && t.order.Notes.NotesWanted() }

// lock takes the gate exclusively. What is written until unlock reaches other members as a whole.
func (k *Keyspace) lock() {
	k.gate.Lock()
	k.beginGroup()
}

func (k *Keyspace) beginGroup() {
	if k.config.Order != nil {
		k.config.Order.Executor.Begin()
	} else if k.config.Atomic != nil {
		k.config.Atomic(true)
	}
}

func (k *Keyspace) unlock() {
	if k.config.Order != nil {
		k.config.Order.Executor.End()
	} else if k.config.Atomic != nil {
		k.config.Atomic(false)
	}
	k.gate.Unlock()
}

// prolong makes the exclusive lock a gate.Hold. The holder adds nothing to the log until shorten, so the group so far
// goes to other members and to the disk.
func (k *Keyspace) prolong(kill func() bool) *gate.Hold {
	if k.config.Order != nil {
		k.config.Order.Executor.Suspend()
	} else if k.config.Atomic != nil {
		k.config.Atomic(false)
	}
	defer k.holdChanged()
	return k.gate.Prolong(kill)
}

func (k *Keyspace) shorten() {
	k.gate.Shorten()
	k.holdChanged()
	if k.config.Order != nil {
		k.config.Order.Executor.Resume()
	} else {
		k.beginGroup()
	}
}

func (k *Keyspace) holdChanged() {
	if k.config.Order != nil {
		k.config.Order.Scripts.HoldChanged()
	}
}

// InGroup calls f, for a session that runs forwarded commands. The caller is an order.Handler, so the
// gate is held exclusively, and this member is the primary.
func (s *Session) InGroup(f func()) {
	s.grouped = true
	s.Turn.held = s.Turn.order.Executor.Term()
	defer func() {
		s.grouped = false
		s.Turn.held = nil
	}()
	f()
}
