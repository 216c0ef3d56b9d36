// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"
	"slices"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/db/cmdlock"
	"lateral/internal/redis/wire"
)

// A Script is one run of a script within a Transaction. It may take any time, so this file decides what
// other clients see meanwhile, and how it is ended.
type Script struct {
	session     *Session
	interpreter Interpreter
	number      uint64    // see runningScript
	began       Selection // the session's; the regions of its database were loaded then
	readTime    bool      // it has called TIME

	hold *cmdlock.Hold // nil until it is slow
}

// A runningScript is all that other goroutines know of the script of a Keyspace. They keep no reference to a run, so
// its memory may serve the next.
type runningScript struct {
	mu          sync.Mutex  // guards the fields below; no lock is taken under it
	interpreter Interpreter // nil unless a script runs
	number      uint64      // counts the runs
	killed      bool
}

// anyRun stands for the number of whichever script runs.
const anyRun = 0

func (r *runningScript) begin(interpreter Interpreter) (number uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.interpreter, r.killed = interpreter, false
	r.number++
	return r.number
}

func (r *runningScript) end() (killed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.interpreter = nil
	return r.killed
}

// kill reports whether it has come before the end of a run.
func (r *runningScript) kill(number uint64) (killed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.interpreter == nil || (number != anyRun && number != r.number) {
		return false
	}
	r.killed = true
	r.interpreter.Cancel(errKilled)
	return true
}

// An Interpreter runs a script.
type Interpreter interface {
	// Cancel ends the script soon. It may be called concurrently, but not after Script.Run has returned.
	Cancel(why error)
}

// Replies with the words of Redis, since many programs compare the whole text.
const (
	ErrLoading    = wire.Error("LOADING Redis is loading the dataset in memory")
	ErrScriptBusy = wire.Error("BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.")
	errKilled     = wire.Error("ERR Script killed by user with SCRIPT KILL...")
)

// ErrPreempted cancels a script that has run for Session.Preempt.
var ErrPreempted = errors.New("the script is slow, and starts again where it holds up less")

var errStopping = errors.New("the script was ended because the host stops")

// Run calls run as a part of the session's transaction. It returns an error if the script was killed.
// A SELECT lasts until then.
func (sc *Script) Run(s *Session, interpreter Interpreter, run func()) (err error) {
	*sc = Script{session: s, interpreter: interpreter, began: s.selected}
	s.script = sc
	sc.number = s.space.script.begin(interpreter)
	defer func() { err = sc.end() }()
	run()
	return nil
}

func (sc *Script) end() error {
	s, k := sc.session, sc.session.space
	killed := k.script.end()
	s.script = nil
	s.selected = sc.began
	if sc.hold != nil {
		k.endHold()
	}
	if sc.hold != nil && s.inGroup {
		k.config.Replicator.Executor.Changing() // the log then has the reply even without writes, so no later primary repeats a killed script
	}
	if killed {
		return errKilled
	}
	return nil
}

// InScript reports whether a script runs the current command.
func (s *Session) InScript() bool { return s.script != nil }

// stopTimeout is for how long a script may run while the node stops.
const stopTimeout = 5 * time.Second

// Poll is called every few milliseconds once the script is slow. It returns the heap that its writes hold.
func (sc *Script) Poll(took time.Duration) (held int) {
	s, k := sc.session, sc.session.space
	if s.writeBuffer == nil { // an exact region has a time limit
		return 0
	}
	if k.originKeyspace.Incomplete() { // it may loop for want of a key
		sc.interpreter.Cancel(errIncomplete)
		return s.Transaction().bytes()
	}
	if s.Preempt > 0 && took >= s.Preempt && s.repeatable {
		s.Transaction().Cancel(ErrPreempted)
		return s.Transaction().bytes()
	}
	if sc.hold == nil {
		s.MayWait() // another client of the event loop may be about to send SCRIPT KILL
		number := sc.number
		sc.hold = k.beginHold(func() bool { return k.script.kill(number) })
	}
	if threshold := k.BusyThreshold(); threshold > 0 && took >= threshold && !sc.hold.Busy() {
		k.config.Logger.Warn("a script has passed busy-reply-threshold; other clients get BUSY until it ends, or SCRIPT KILL ends it",
			"client", s.Client(), "threshold", threshold)
		sc.hold.SetBusy()
		k.holdChanged()
	}
	if k.stopping.Load() && took >= stopTimeout {
		sc.interpreter.Cancel(errStopping)
	}
	if err := s.Transaction().checkMemory(); err != nil { // peers may fill memory, and nothing is evicted
		sc.interpreter.Cancel(err)
	}
	return s.Transaction().bytes()
}

// LeftDatabase reports whether the script has selected another database than the one it began in.
func (sc *Script) LeftDatabase() bool { return sc.session.selected.db != sc.began.db }

// RequireLoaded fails if a command of the script needs a region of another database that is not
// loaded. A script cannot wait, as it holds the gate, so it is cancelled with an Unloaded.
func (sc *Script) RequireLoaded(needed Regions) error {
	for _, r := range needed {
		if !slices.Contains(sc.began.db.Regions, r) && r.unloaded() {
			sc.session.Transaction().Cancel(Unloaded{r})
			return ErrLoading
		}
	}
	return nil
}

// An Unloaded cancels a script that has to wait for a region.
type Unloaded struct{ Region *Region }

func (Unloaded) Error() string { return cache.ErrLoading.Error() }
func (Unloaded) Unwrap() error { return cache.ErrLoading }

// Cancel refuses the running script. If its transaction can start again it ends, and TakeCancellation returns why.
func (t Transaction) Cancel(why error) {
	t.Refuse(why)
	if t.s.repeatable {
		t.s.cancellation = why
		t.s.script.interpreter.Cancel(why)
	}
}

// Cancelled reports whether TakeCancellation has a reason to return.
func (t Transaction) Cancelled() bool { return t.s.cancellation != nil }

// TakeCancellation returns why the last transaction has to start again, or nil. It has had no effect then.
func (t Transaction) TakeCancellation() error {
	why := t.s.cancellation
	t.s.cancellation = nil
	return why
}

// KillScript ends the script that runs on this node, or else a slow one on another member, and reports
// whether it has. Nothing that the script has written remains.
func KillScript(s *Session) (killed bool, err error) {
	k := s.space
	hold := k.commandLock.Hold()
	killed = k.script.kill(anyRun)
	if killed && hold != nil { // so that the next command is not refused
		s.MayWait()
		hold.Await()
	}
	if killed || k.config.Replicator == nil || s.atomic {
		return killed, nil
	}
	s.MayWait()
	s.WritePermit.Leave()
	return k.config.Replicator.Scripts.KillScript(s.ctx)
}

// Busy reports whether a script has passed the threshold, on this node or on the primary.
func (k *Keyspace) Busy() bool {
	return k.commandLock.Hold().Busy() || (k.config.Replicator != nil && k.config.Replicator.Scripts.PrimaryBusy())
}

// BusyThreshold returns after how long a script makes the Keyspace busy; 0 is never.
func (k *Keyspace) BusyThreshold() time.Duration { return time.Duration(k.busyThreshold.Load()) }

// SetBusyThreshold changes that.
func (k *Keyspace) SetBusyThreshold(d time.Duration) { k.busyThreshold.Store(int64(d)) }

// StopScripts keeps an endless script from holding up the stop of the node.
func (k *Keyspace) StopScripts() { k.stopping.Store(true) }
