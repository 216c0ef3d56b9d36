// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"context"

	"lateral/internal/db/replication"
	"lateral/internal/redis/wire"
)

// ErrNoReplicas has the words of Redis.
const ErrNoReplicas = wire.Error("NOREPLICAS Not enough good replicas to write.")

// NeedsReplicas reports whether there is a minimum of replicas.
func (t *WritePermit) NeedsReplicas() bool {
	return t.replicator != nil && t.replicator.MinReplicas() > 0
}

// CheckReplicas is then called before each command that writes to an ordered region.
func (t *WritePermit) CheckReplicas() error {
	if t.replicator.LacksReplicas() {
		return ErrNoReplicas
	}
	t.confirmReplicas = t.confirmReplicas || t.held != nil
	return nil
}

// ReadsMayWait reports whether a read that has just ended needs NoteRead. It costs a few atomic loads.
func (t *WritePermit) ReadsMayWait() bool {
	return t.replicator != nil && t.held == nil && t.replicator.Reads.UncommittedAny() != 0
}

// NoteRead follows the read of a key. If a write of it is under way, the reply waits until every current copy has
// that. Otherwise the client's next read, on another host, could find the older value.
func (t *WritePermit) NoteRead(k Key) {
	if k.Region.Ordered {
		t.ticket = max(t.ticket, t.replicator.Reads.Uncommitted(k.Name))
	}
}

// NoteReadOfAll is NoteRead for a request that does not name all the keys that it reads.
func (t *WritePermit) NoteReadOfAll() { t.ticket = max(t.ticket, t.replicator.Reads.UncommittedAny()) }

// Uncommitted reports whether replies have to wait.
func (t *WritePermit) Uncommitted() bool {
	return t.ticket != 0 || (t.uncommitted != nil && !t.uncommitted.Alone())
}

// UncommittedTerm returns the term of the session's writes that may still be undone, or nil.
func (t *WritePermit) UncommittedTerm() *replication.Term {
	term := cmp.Or(t.uncommitted, t.held)
	if term == nil || term.Alone() {
		return nil
	}
	return term
}

// BeginSpan precedes a command that may write.
func (t *WritePermit) BeginSpan() {
	if t.replicator != nil {
		t.span = replication.Span{From: t.replicator.Index()}
	}
}

// EndSpan follows it. The span has no term if the session does not have the turn.
func (t *WritePermit) EndSpan() replication.Span {
	if t.held != nil {
		t.span.Term, t.span.To = t.held, t.replicator.Index()
	}
	return t.span
}

// A Commit is what the replies of a session wait for. After an error they must not be sent.
type Commit struct {
	replicator      *replication.Replicator
	term            *replication.Term // nil if it has not written
	ticket          uint64
	confirmReplicas bool
}

// Finish leaves the turn, and returns the Commit of the replies so far.
func (t *WritePermit) Finish() Commit {
	if t.uncommitted == nil && t.ticket == 0 {
		return Commit{}
	}
	t.Leave()
	c := Commit{t.replicator, t.uncommitted, t.ticket, t.confirmReplicas}
	t.uncommitted, t.ticket, t.confirmReplicas = nil, 0, false
	if c.term != nil && !c.confirmReplicas && c.term.Alone() {
		c.term = nil
	}
	return c
}

// TakeQuorate reports whether a session that runs forwarded commands has written under a minimum of replicas since
// the last call.
func (t *WritePermit) TakeQuorate() bool {
	quorate := t.confirmReplicas
	t.confirmReplicas = false
	return quorate
}

// Pending reports whether there is anything to wait for.
func (c Commit) Pending() bool { return c.term != nil || c.ticket != 0 }

// Notify calls done as replication.Term.CommitWithoutTimeout does.
func (c Commit) Notify(done func(error)) {
	switch {
	case c.term == nil:
		c.replicator.Reads.CommitRead(c.ticket, done)
	case c.ticket == 0 && !c.confirmReplicas:
		c.term.CommitWithoutTimeout(done)
	default:
		c.term.CommitWithoutTimeout(func(err error) { c.afterWrites(err, done) })
	}
}

func (c Commit) afterWrites(err error, done func(error)) {
	if err == nil && c.confirmReplicas {
		err = c.replicator.ConfirmReplicas()
	}
	if err != nil || c.ticket == 0 {
		done(err)
		return
	}
	c.replicator.Reads.CommitRead(c.ticket, done)
}

// Await is Notify for a caller that can wait.
func (c Commit) Await(ctx context.Context) (err error) {
	if c.term != nil {
		err = c.term.AwaitWithoutTimeout(ctx)
	}
	if err == nil && c.confirmReplicas {
		err = c.replicator.ConfirmReplicas()
	}
	if err != nil || c.ticket == 0 {
		return err
	}
	return c.replicator.AwaitRead(ctx, c.ticket)
}
