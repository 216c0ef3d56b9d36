// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/cmdlock"
	"lateral/internal/redis/wire"
)

// A Script is one run of a script within a Transaction. A script can run for any length of time, so
// Script controls what other clients see meanwhile, and how the script can be stopped.
type Script struct {
	session     *Session
	interpreter Interpreter
	number      uint64    // identifies this run to runningScript.kill
	began       Selection // the session's database at the start, whose regions were loaded then
	readTime    bool      // the script has called TIME

	hold *cmdlock.Hold // set once the script is slow; lets other clients wait for it or kill it
}

// A runningScript lets other goroutines kill the script that is running in a Keyspace. They
// identify a run by its number and keep no pointer to the Script, so its memory can be reused for
// the next run.
type runningScript struct {
	mu          sync.Mutex  // guards the fields below; no lock is taken under it
	interpreter Interpreter // nil unless a script runs that may be killed
	number      uint64      // counts the runs
	killed      bool
}

// anyRun is the run number that makes kill stop whichever script is running.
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

// kill cancels the run with the given number. It returns false if that run is not in progress.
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
	// Cancel makes the script stop soon. It may be called concurrently, but not after Script.Run
	// has returned.
	Cancel(why error)
}

// These errors use the same text as Redis, because many programs compare the whole message.
const (
	ErrLoading    = wire.Error("LOADING Redis is loading the dataset in memory")
	ErrScriptBusy = wire.Error("BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.")
	errKilled     = wire.Error("ERR Script killed by user with SCRIPT KILL...")
)

// ErrPreempted cancels a script that has run for Session.Preempt, or that needs the primary's
// variables (see Script.UseVariables).
var ErrPreempted = errors.New("the script is slow, and starts again where it holds up less")

var errStopping = errors.New("the script was aborted because the host is stopping")

// Run calls run, which executes the script, as part of the session's transaction. It returns an
// error if the script was killed. A SELECT in the script is undone when Run returns.
func (sc *Script) Run(s *Session, interpreter Interpreter, run func()) (err error) {
	*sc = Script{session: s, interpreter: interpreter, began: s.selected}
	s.script = sc
	// Several scripts may share the command lock. They are brief, so SCRIPT KILL need not reach them.
	if s.sharedRun {
		defer func() { s.script = nil }()
		run()
		return nil
	}
	// SCRIPT KILL must not hit an Attempt, which is about to finish anyway. It is meant for a slow
	// script on the primary.
	killable := interpreter
	if s.attempt.active {
		killable = nil
	}
	sc.number = s.space.script.begin(killable)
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
		// The script was forwarded. Have its reply logged even if it wrote nothing, so that after a
		// failover the next primary does not run a killed script again.
		k.config.Replicator.Executor.Changing()
	}
	if killed {
		return errKilled
	}
	return nil
}

// InScript reports whether the current command was called by a script.
func (s *Session) InScript() bool { return s.script != nil }

// stopTimeout is how long a script may run once the node is stopping.
const stopTimeout = 5 * time.Second

// Poll is called every few milliseconds once the script is slow, with the time it has run so far.
// It cancels the script or marks it busy as needed, and returns the estimated heap bytes held by
// the script's writes.
func (sc *Script) Poll(took time.Duration) (held int) {
	s, k := sc.session, sc.session.space
	// Other clients can wait for a slow script, or kill it, only if it holds the exclusive lock.
	if s.sharedRun {
		if s.attempt.active {
			s.Transaction().Cancel(ErrPreempted)
		}
		s.Transaction().RequireExclusive()
		return 0
	}
	// The script read a key that the forwarding host did not send, so its result will be discarded.
	// Stop it now, because the missing key may be why it is looping.
	if k.originKeyspace.Incomplete() {
		sc.interpreter.Cancel(errIncomplete)
		return s.Transaction().bytes()
	}
	if s.Preempt > 0 && took >= s.Preempt && s.repeatable {
		s.Transaction().Cancel(ErrPreempted)
		return s.Transaction().bytes()
	}
	// Mark the command lock as held for long, so that other clients can wait without blocking a
	// thread, and can kill the script.
	if sc.hold == nil {
		// Leave the event loop, because another of its clients may be about to send SCRIPT KILL.
		s.MayWait()
		number := sc.number
		sc.hold = k.beginHold(func() bool { return k.script.kill(number) })
	}
	if threshold := k.BusyThreshold(); threshold > 0 && took >= threshold && !sc.hold.Busy() {
		k.config.Logger.Warn("a script has exceeded busy-reply-threshold; other clients get BUSY until it finishes, or SCRIPT KILL stops it",
			"client", s.Client(), "threshold", threshold)
		sc.hold.SetBusy()
		k.holdChanged()
	}
	if k.stopping.Load() && took >= stopTimeout {
		sc.interpreter.Cancel(errStopping)
	}
	// Check memory even if the script is not writing: peers' writes may fill it, and nothing is
	// evicted while the script runs.
	if err := s.Transaction().checkMemory(); err != nil {
		sc.interpreter.Cancel(err)
	}
	return s.Transaction().bytes()
}

// LeftDatabase reports whether the script has selected another database than the one it began in.
func (sc *Script) LeftDatabase() bool { return sc.session.selected.db != sc.began.db }

// RequireLoaded returns ErrLoading if a command of the script needs a region of another database
// that is not loaded. The script holds the command lock and cannot wait, so it is also cancelled
// with an Unloaded error.
func (sc *Script) RequireLoaded(needed Regions) error {
	for _, r := range needed {
		if !slices.Contains(sc.began.db.Regions, r) && r.unloaded() {
			sc.session.Transaction().Cancel(Unloaded{r})
			return ErrLoading
		}
	}
	return nil
}

// An Unloaded is the reason for cancelling a script that needs a region that is not loaded.
type Unloaded struct{ Region *Region }

func (Unloaded) Error() string { return cache.ErrLoading.Error() }
func (Unloaded) Unwrap() error { return cache.ErrLoading }

// Cancel makes the running script's transaction discard its writes, with the given error. If the
// transaction can be restarted, Cancel also stops the script, and TakeCancellation returns the
// error.
func (t Transaction) Cancel(why error) {
	t.Refuse(why)
	if t.s.repeatable {
		t.s.cancellation = why
		t.s.script.interpreter.Cancel(why)
	}
}

// Cancelled reports whether the transaction was cancelled and has to be restarted.
func (t Transaction) Cancelled() bool { return t.s.cancellation != nil }

// TakeCancellation returns and clears the reason why the last transaction has to be restarted, or
// nil. A cancelled transaction has had no effect.
func (t Transaction) TakeCancellation() error {
	why := t.s.cancellation
	t.s.cancellation = nil
	return why
}

// KillScript stops the script running on this node or, if there is none, a slow script on another
// host. It reports whether a script was killed. The script's writes are discarded.
func KillScript(s *Session) (killed bool, err error) {
	k := s.space
	hold := k.commandLock.Hold()
	killed = k.script.kill(anyRun)
	// Wait for the script to end, so that the client's next command does not get BUSY.
	if killed && hold != nil {
		s.MayWait()
		hold.Await()
	}
	if killed || k.config.Replicator == nil || s.atomic {
		return killed, nil
	}
	s.MayWait()
	s.WritePermit.Release()
	return k.config.Replicator.Scripts.KillScript(s.ctx)
}

// Busy reports whether a script has exceeded the busy threshold, on this node or on the primary.
func (k *Keyspace) Busy() bool {
	return k.commandLock.Hold().Busy() || (k.config.Replicator != nil && k.config.Replicator.Scripts.PrimaryBusy())
}

// BusyThreshold returns how long a script may run before other clients get BUSY. 0 means no limit.
func (k *Keyspace) BusyThreshold() time.Duration { return time.Duration(k.busyThreshold.Load()) }

// SetBusyThreshold sets how long a script may run before other clients get BUSY.
func (k *Keyspace) SetBusyThreshold(d time.Duration) { k.busyThreshold.Store(int64(d)) }

// StopScripts limits scripts to stopTimeout, so that an endless script cannot keep the node from
// stopping.
func (k *Keyspace) StopScripts() { k.stopping.Store(true) }
