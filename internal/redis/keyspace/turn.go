// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"

	"lateral/internal/db/cmdlock"
	"lateral/internal/db/replication"
)

// A WritePermit is a session's right to write to ordered regions, which only the primary has. The session
// takes it before such a command, keeps it through a pipeline, and leaves it before it waits for its
// client or for other members. The replies of what it has written meanwhile are sent after one commit.
type WritePermit struct {
	replicator      *replication.Replicator // nil: no region is ordered
	held            *replication.Term
	uncommitted     *replication.Term // the first in which the session has run a command since its last commit
	ticket          uint64            // the largest of what it has read without the turn, and may not show yet; see NoteRead
	confirmReplicas bool              // it has written under a minimum of replicas
	span            replication.Span  // of the current command; see BeginSpan
}

// errNoWritePermit refuses a write that no caller has expected to reach an ordered region.
var errNoWritePermit = errors.New("this host is not the primary, so it cannot write a key of a database that the command does not name")

// Take takes the turn if this member is the primary.
func (t *WritePermit) Take() (taken bool) {
	if t.held != nil && t.held.Lasts() {
		return true
	}
	t.Leave()
	t.held = t.replicator.Executor.Enter()
	if t.uncommitted == nil {
		t.uncommitted = t.held
	}
	return t.held != nil
}

// Held reports whether the session has the turn.
func (t *WritePermit) Held() bool { return t.held != nil }

// Term returns that of the turn, or nil.
func (t *WritePermit) Term() *replication.Term { return t.held }

// Leave gives the turn up, if the session has it.
func (t *WritePermit) Leave() {
	if t.held != nil {
		t.held = nil
		t.replicator.Executor.Leave()
	}
}

// mayWrite reports whether the session may write to a region now.
func (t *WritePermit) mayWrite(r *Region) bool { return !r.Ordered || t.held != nil }

// needsNote reports whether another member has to learn the event and the client of a write to a region.
func (t *WritePermit) needsNote(r *Region) bool { return r.Ordered && t.replicator.Notes.NotesWanted() }

// lock takes the gate exclusively. What is written until unlock reaches other members as a whole.
func (k *Keyspace) lock() {
	k.commandLock.Lock()
	k.beginGroup()
}

func (k *Keyspace) beginGroup() {
	if k.config.Replicator != nil {
		k.config.Replicator.Executor.Begin()
	} else if k.config.Atomic != nil {
		k.config.Atomic(true)
	}
}

func (k *Keyspace) unlock() {
	if k.config.Replicator != nil {
		k.config.Replicator.Executor.End()
	} else if k.config.Atomic != nil {
		k.config.Atomic(false)
	}
	k.commandLock.Unlock()
}

// beginHold makes the exclusive lock a cmdlock.Hold. The holder adds nothing to the log until shorten, so the group so far
// goes to other members and to the disk.
func (k *Keyspace) beginHold(kill func() bool) *cmdlock.Hold {
	if k.config.Replicator != nil {
		k.config.Replicator.Executor.Suspend()
	} else if k.config.Atomic != nil {
		k.config.Atomic(false)
	}
	defer k.holdChanged()
	return k.commandLock.Prolong(kill)
}

func (k *Keyspace) endHold() {
	k.commandLock.Shorten()
	k.holdChanged()
	if k.config.Replicator != nil {
		k.config.Replicator.Executor.Resume()
	} else {
		k.beginGroup()
	}
}

func (k *Keyspace) holdChanged() {
	if k.config.Replicator != nil {
		k.config.Replicator.Scripts.HoldChanged()
	}
}

// InGroup calls f, for a session that runs forwarded commands. The caller is an replication.Handler, so the
// gate is held exclusively, and this member is the primary.
func (s *Session) InGroup(f func()) {
	s.inGroup = true
	s.WritePermit.held = s.WritePermit.replicator.Executor.Term()
	defer func() {
		s.inGroup = false
		s.WritePermit.held = nil
	}()
	f()
}
