// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"context"

	"lateral/internal/db"
	"lateral/internal/db/replication"
	"lateral/internal/redis/wire"
)

// ErrNoReplicas refuses a write because of min-replicas-to-write. It uses the same text as Redis.
const ErrNoReplicas = wire.Error("NOREPLICAS Not enough good replicas to write.")

// NeedsReplicas reports whether min-replicas-to-write is set.
func (t *WritePermit) NeedsReplicas() bool {
	return t.replicator != nil && t.replicator.MinReplicas() > 0
}

// CheckReplicas returns ErrNoReplicas if there are fewer replicas than min-replicas-to-write. If
// NeedsReplicas is true, call it before each command that writes to an ordered region.
func (t *WritePermit) CheckReplicas() error {
	if t.replicator.LacksReplicas() {
		return ErrNoReplicas
	}
	t.confirmReplicas = t.confirmReplicas || t.held != nil
	return nil
}

// CheckDisks returns an error if writes to ordered regions are refused, because no disk can store them.
func (t *WritePermit) CheckDisks() error {
	if t.replicator == nil {
		return nil
	}
	return t.replicator.CheckDisks()
}

// HasUncommittedWrites reports whether any client's write is still waiting for its commit.
func (t *WritePermit) HasUncommittedWrites() bool { return t.replicator.Reads.UncommittedAny() != 0 }

// ReadsMayWait reports whether a read that has just finished may have seen an uncommitted write, so
// that the caller must call NoteRead. It costs a few atomic loads.
func (t *WritePermit) ReadsMayWait() bool {
	return t.replicator != nil && t.held == nil && t.HasUncommittedWrites()
}

// NoteRead records that k has just been read. If k has an uncommitted write, the reply will wait
// until every in-sync replica has that write. Otherwise the client's next read, on another host,
// could return an older value.
func (t *WritePermit) NoteRead(k Key) {
	if k.Region.Ordered {
		t.ticket = max(t.ticket, t.replicator.Reads.Uncommitted(k.Name))
	}
}

// NoteReadOfAll makes the reply wait for all uncommitted writes. It is for requests that do not
// list the keys they read.
func (t *WritePermit) NoteReadOfAll() { t.ticket = max(t.ticket, t.replicator.Reads.UncommittedAny()) }

// NoteCommand must be called before each command that uses or changes data. isConfined says that the
// command uses only keys of the selected database. If all commands before a commit are confined to
// relaxed databases, their replies do not wait for the syncs of other databases.
func (t *WritePermit) NoteCommand(selected *Database, isConfined bool) {
	if t.held == nil || t.ranOther {
		return
	}
	t.ranRelaxed = true
	t.ranOther = !isConfined || !selected.Regions.All((*Region).isRelaxed)
}

func (r *Region) isRelaxed() bool { return r.memory != nil && r.memory.Database.IsRelaxed() }

// TakeRelaxed reports whether the session's commands since the last call have used only relaxed
// databases.
func (t *WritePermit) TakeRelaxed() bool {
	relaxed := t.ranRelaxed && !t.ranOther
	t.ranRelaxed, t.ranOther = false, false
	return relaxed
}

// Uncommitted reports whether the session's replies have to wait for a commit.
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

// BeginSpan records the log position before a command that may write or publish.
func (t *WritePermit) BeginSpan() {
	t.published, t.extent, t.extentUnknown = false, db.Extent{}, false
	if t.replicator != nil {
		t.span = replication.Span{From: t.replicator.Index()}
	}
}

// MessageSpan is called when the current command publishes a message. It returns the log position
// that decides whether the message survives a failover. The span has no term if the session has no
// writes that could be undone, so that the message need not wait for a commit.
func (t *WritePermit) MessageSpan(inGroup bool) replication.Span {
	t.published = true
	term := t.UncommittedTerm()
	switch {
	case term == nil:
		return replication.Span{}
	case inGroup:
		return term.SpanOfGroup()
	}
	// The command is a plain PUBLISH, which has to share the fate of its message.
	t.span = term.SpanOfLastGroup()
	return t.span
}

// Published reports whether a message has been published since BeginSpan.
func (t *WritePermit) Published() bool { return t.published }

// EndSpan returns the part of the log written since BeginSpan. The span has no term if the command could
// not write, and has published no message that waits for a commit.
func (t *WritePermit) EndSpan() replication.Span {
	if t.span.Term != nil || t.held == nil {
		return t.span
	}
	t.span.Term, t.span.To = t.held, t.replicator.Index()
	// The span also contains the records of concurrent clients, and the leading parts of a large value. If
	// the next primary's log ended among those, the command's fate would be unknown, so leave them out.
	switch {
	case t.extentUnknown:
	case t.extent.First != 0:
		t.span.From, t.span.To = t.extent.First-1, t.extent.Last
	case !t.published: // The command has had no effect, so it may run again.
		t.span.From = max(t.span.To, 1) - 1
	}
	return t.span
}

// A Commit represents the writes that must be committed before a session's replies are sent: its
// own writes, and uncommitted writes that it has read. If waiting fails, the replies must not be
// sent.
type Commit struct {
	replicator      *replication.Replicator
	term            *replication.Term // term of the session's writes; nil if there are none to wait for
	ticket          uint64
	confirmReplicas bool
	relaxed         bool
}

// Finish releases the write permit and returns the Commit that the replies so far must wait for.
func (t *WritePermit) Finish() Commit {
	if t.uncommitted == nil && t.ticket == 0 {
		return Commit{}
	}
	t.Release()
	c := Commit{t.replicator, t.uncommitted, t.ticket, t.confirmReplicas, t.TakeRelaxed()}
	t.uncommitted, t.ticket, t.confirmReplicas = nil, 0, false
	if c.term != nil && !c.confirmReplicas && c.term.Alone() {
		c.term = nil
	}
	return c
}

// TakeNeedsReplicas reports whether the session has made a write that is subject to
// min-replicas-to-write, and clears that flag. It is for sessions that run forwarded commands.
func (t *WritePermit) TakeNeedsReplicas() bool {
	needed := t.confirmReplicas
	t.confirmReplicas = false
	return needed
}

// TakeUncommittedReads reports whether the session has read an uncommitted write, and forgets those
// reads. It is for sessions that run forwarded commands.
func (t *WritePermit) TakeUncommittedReads() bool {
	ticket := t.ticket
	t.ticket = 0
	return ticket != 0
}

// Pending reports whether there is anything to wait for.
func (c Commit) Pending() bool { return c.term != nil || c.ticket != 0 }

// Notify arranges for done to be called when the commit has succeeded or failed.
func (c Commit) Notify(done func(error)) {
	switch {
	case c.term == nil:
		c.replicator.Reads.CommitRead(c.ticket, done)
	case c.ticket == 0 && !c.confirmReplicas:
		c.term.CommitAs(c.relaxed, done)
	default:
		c.term.CommitAs(c.relaxed, func(err error) { c.afterWrites(err, done) })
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

// Await blocks until the commit has succeeded or failed, or ctx is done.
func (c Commit) Await(ctx context.Context) (err error) {
	if c.term != nil {
		err = c.term.AwaitAs(ctx, c.relaxed)
	}
	if err == nil && c.confirmReplicas {
		err = c.replicator.ConfirmReplicas()
	}
	if err != nil || c.ticket == 0 {
		return err
	}
	return c.replicator.AwaitRead(ctx, c.ticket)
}
