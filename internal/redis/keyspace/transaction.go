// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"
	"time"

	"lateral/cache"
)

// A Transaction is the part of a session that runs several commands as one: those of EXEC, or of a script.
//
// An error that Redis has too, such as a wrong type, fails one command, and the others count. A refusal that
// Redis does not have discards all of them, since no application expects it between two writes.
type Transaction struct{ s *Session }

// Transaction returns that part.
func (s *Session) Transaction() Transaction { return Transaction{s} }

// A Discarded is the error of a transaction of which nothing was written.
type Discarded struct{ Cause error }

func (d Discarded) Error() string { return d.Cause.Error() }
func (d Discarded) Unwrap() error { return d.Cause }

// maxRestartTime is for how long a transaction starts again because of peers, while other clients wait.
// After that its writes merge with theirs.
const maxRestartTime = time.Second

// Run calls f while no other session touches data, and then commits what f has written. If repeatable, f may be
// called again, and only its last call counts. A call within f is a part of the outer one.
func (t Transaction) Run(repeatable bool, f func()) error {
	s := t.s
	if s.atomic {
		f()
		return nil
	}
	if err := s.LockUnlessBusy(); err != nil {
		return Discarded{err}
	}
	s.atomic, s.repeatable = true, repeatable
	defer t.end()
	if s.tx != nil { // it can take writes back
		f()
		return nil
	}
	selected := s.selected
	for try := 1; ; try++ {
		mayRestart := repeatable && try < MaxTries
		if try > 2 && selected.db.Base.Now()-s.now > maxRestartTime.Milliseconds() {
			mayRestart = false
		}
		err := t.attempt(f, mayRestart)
		if err != nil {
			s.selected = selected
		}
		if err != errRestart {
			return err
		}
	}
}

func (t Transaction) end() {
	t.s.atomic = false
	t.s.Unlock()
}

func (t Transaction) attempt(f func(), mayRestart bool) error {
	s, d := t.s, &t.s.space.writeBuffer
	defer d.reset()
	defer func() { d.tx.Rollback(s.now) }() // after a commit there is nothing to undo
	s.writeBuffer, s.refusal = d, nil
	f()
	if term := s.WritePermit.held; term != nil {
		t.Refuse(term.Err()) // after a pause the request may have run on the next primary
	}
	doomed := t.Doomed()
	s.writeBuffer = nil
	if s.space.originKeyspace.Incomplete() {
		return Discarded{errIncomplete}
	}
	if doomed != nil {
		return Discarded{doomed}
	}
	return d.commit(s, mayRestart)
}

// Active reports whether a transaction or script runs. Its commands must not wait.
func (t Transaction) Active() bool { return t.s.atomic }

// NextCommand is called before each command. What earlier ones have read may change from then on.
func (t Transaction) NextCommand() {
	if d := t.s.writeBuffer; d != nil {
		d.command++
	}
}

// Refuse records a refusal that Redis does not have, unless it is nil.
func (t Transaction) Refuse(why error) {
	if t.s.atomic && t.s.refusal == nil {
		t.s.refusal = why
	}
}

// Doomed returns the refusal for which the transaction will be discarded, or nil. One that only reads has
// nothing to discard, and keeps its other replies.
func (t Transaction) Doomed() error {
	if d := t.s.writeBuffer; d != nil && d.hasEffect() {
		return t.s.refusal
	}
	return nil
}

// AtCommit postpones an effect until the writes are made, and reports whether a transaction runs. The effect
// holds so many bytes until then.
func (t Transaction) AtCommit(bytes int, effect func()) (postponed bool) {
	d := t.s.writeBuffer
	if d == nil {
		return false
	}
	d.effects = append(d.effects, effect)
	d.bytes += valueBytes + bytes
	t.noteGrowth()
	return true
}

// write adds a write to the draft. k must own its name.
func (t Transaction) write(k Key, cmd *cache.Command, old *cache.Element) error {
	s := t.s
	if !s.WritePermit.mayWrite(k.Region) {
		return errNoWritePermit
	}
	cmd.Key = k.Name
	check := cache.Command{Op: cmd.Op, Key: k.Name, Attr: cmd.Attr, AllowOOM: s.AllowOOM}
	if cmd.Op == cache.Put {
		check.Value = cmd.Value
	}
	err := k.Region.Check(check)
	if errors.Is(err, cache.ErrFull) && s.writeBuffer.mayHaveCapacity(k) {
		err = nil
	}
	if err != nil {
		return err
	}
	s.writeBuffer.write(s, k, cmd, old)
	t.noteGrowth()
	return nil
}

// memoryCheckStep is by how much a draft grows between two checks of the memory.
const memoryCheckStep = 256 << 10

// writeBufferCopies is how often a write of a draft exists: the commit stores it, and logs it.
const writeBufferCopies = 3

// bytes estimates the heap that the writes of the transaction take.
func (t Transaction) bytes() int {
	d := t.s.writeBuffer
	return writeBufferCopies*d.bytes + max(d.tx.Bytes(), int(d.inPlaceGrowth()))
}

// noteGrowth follows each write.
func (t Transaction) noteGrowth() {
	if d := t.s.writeBuffer; t.bytes() >= d.checked+memoryCheckStep {
		d.checked = t.bytes()
		t.Refuse(t.checkMemory())
	}
}

// CheckWrites returns the error for one of the keys that a command is about to store or remove, so that it fails
// before the first. They are step arguments apart.
func (t Transaction) CheckWrites(op cache.Op, keys [][]byte, step int) error {
	for i := 0; i < len(keys) && len(keys) > step; i += step {
		k := t.s.Key(keys[i])
		if len(k.Name) <= cache.MaxKey && len(t.s.space.prefixes) == 0 { // else the region refuses all or none
			continue
		}
		if err := k.Region.Check(cache.Command{Op: op, Key: k.Name, AllowOOM: t.s.AllowOOM}); err != nil {
			return err
		}
	}
	return nil
}
