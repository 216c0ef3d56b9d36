// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/db/gate"
	"lateral/internal/redis/wire"
)

// A Script is one run of a script within a Transaction. It may take any time, so this file decides what
// other clients see meanwhile, and how it is ended.
type Script struct {
	session     *Session
	interpreter Interpreter
	began       Selection // the session's; the regions of its database were loaded then
	readTime    bool      // it has called TIME

	state atomic.Int32 // other goroutines kill it
	hold  *gate.Hold   // nil until it is slow
}

// The states of a Script.
const (
	scriptRuns = iota
	scriptKilled
	scriptEnded
)

// An Interpreter runs a script.
type Interpreter interface {
	// Cancel ends the script soon. It may be called concurrently.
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
func (sc *Script) Run(s *Session, interpreter Interpreter, run func()) error {
	*sc = Script{session: s, interpreter: interpreter, began: s.selected}
	s.script = sc
	s.space.script.Store(sc)
	defer sc.end()
	run()
	unharmed := sc.state.CompareAndSwap(scriptRuns, scriptEnded)
	if !unharmed {
		return errKilled
	}
	return nil
}

func (sc *Script) end() {
	s, k := sc.session, sc.session.space
	k.script.Store(nil)
	s.script = nil
	s.selected = sc.began
	if sc.hold != nil {
		k.shorten()
	}
	if sc.hold != nil && s.grouped {
		k.config.Order.Changing() // the log then has the reply even without writes, so no later primary repeats a killed script
	}
}

// InScript reports whether a script runs the current command.
func (s *Session) InScript() bool { return s.script != nil }

// stopPatience is for how long a script may run while the node stops.
const stopPatience = 5 * time.Second

// Poll is called every few milliseconds once the script is slow. It returns the heap that its writes hold.
func (sc *Script) Poll(took time.Duration) (held int) {
	s, k := sc.session, sc.session.space
	if s.draft == nil { // an exact region has a time limit
		return 0
	}
	if k.guest.Incomplete() { // it may loop for want of a key
		sc.interpreter.Cancel(errIncomplete)
		return s.Transaction().bytes()
	}
	if s.Preempt > 0 && took >= s.Preempt && s.repeatable {
		s.Transaction().Cancel(ErrPreempted)
		return s.Transaction().bytes()
	}
	if sc.hold == nil {
		s.MayWait() // another client of the event loop may be about to send SCRIPT KILL
		sc.hold = k.prolong(sc.kill)
	}
	if threshold := k.BusyThreshold(); threshold > 0 && took >= threshold && !sc.hold.Busy() {
		k.config.Logger.Warn("a script has passed busy-reply-threshold; other clients get BUSY until it ends, or SCRIPT KILL ends it",
			"client", s.Client(), "threshold", threshold)
		sc.hold.SetBusy()
		k.holdChanged()
	}
	if k.stopping.Load() && took >= stopPatience {
		sc.interpreter.Cancel(errStopping)
	}
	if err := s.Transaction().checkRoom(); err != nil { // peers may fill memory, and nothing is evicted
		sc.interpreter.Cancel(err)
	}
	return s.Transaction().bytes()
}

func (sc *Script) kill() (killed bool) {
	sc.state.CompareAndSwap(scriptRuns, scriptKilled)
	sc.interpreter.Cancel(errKilled)
	return sc.state.Load() == scriptKilled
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
	if sc := k.script.Load(); sc != nil {
		hold := k.gate.Hold()
		killed = sc.kill()
		if killed && hold != nil { // so that the next command is not refused
			s.MayWait()
			hold.Await()
		}
		return killed, nil
	}
	if k.config.Order == nil || s.atomic {
		return false, nil
	}
	s.MayWait()
	s.Turn.Leave()
	return k.config.Order.KillScript(s.ctx)
}

// Busy reports whether a script has passed the threshold, on this node or on the primary.
func (k *Keyspace) Busy() bool {
	return k.gate.Hold().Busy() || (k.config.Order != nil && k.config.Order.PrimaryBusy())
}

// BusyThreshold returns after how long a script makes the Keyspace busy; 0 is never.
func (k *Keyspace) BusyThreshold() time.Duration { return time.Duration(k.busyThreshold.Load()) }

// SetBusyThreshold changes that.
func (k *Keyspace) SetBusyThreshold(d time.Duration) { k.busyThreshold.Store(int64(d)) }

// StopScripts keeps an endless script from holding up the stop of the node.
func (k *Keyspace) StopScripts() { k.stopping.Store(true) }
