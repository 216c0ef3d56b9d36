// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"
	"slices"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/resp/wire"
)

// A Script is one run of a script, as the data sees it.
//
// The script holds the gate exclusively, so no other client of this node runs between its
// commands. Peers may interfere: a write by a peer can arrive after the script has read a key
// and before it writes it. So the first write of a key is conditional on what the script has
// read of it, and if it fails the script starts again, as EXEC after WATCH would. That makes
// "delete the lock if it is mine" one conditional write. A script that has already written
// something is not repeated; its later writes apply to what is there then.
type Script struct {
	session     *Session
	interpreter Interpreter
	began       Selection // the session's; the regions of its database were loaded then
	nested      bool      // in a transaction, which cannot start again

	read    map[Key]condition // of what has been read and not yet written
	wrote   atomic.Bool       // other sessions read it, to decide whether the script may be killed
	restart bool

	slow chan struct{} // closed when the script has turned out to be slow
	done chan struct{} // closed when it has ended
}

// An Interpreter runs a script.
type Interpreter interface {
	// Cancel ends the script soon. It may be called concurrently.
	Cancel(why error)
}

var errRestart = errors.New("a key was written by a peer while the script ran")

// RunScript calls run atomically, with sc as the state of its reads and writes. It reports whether
// the script has to start again; it has written nothing then. A SELECT lasts until run returns.
func (s *Session) RunScript(sc *Script, interpreter Interpreter, run func()) (restart bool) {
	*sc = Script{
		session:     s,
		interpreter: interpreter,
		began:       s.selected,
		nested:      s.atomic,
		read:        map[Key]condition{},
		slow:        make(chan struct{}),
		done:        make(chan struct{}),
	}
	s.Atomically(func() {
		s.script = sc
		s.space.script.Store(sc)
		defer sc.end()
		run()
	})
	return sc.restart
}

func (sc *Script) end() {
	s := sc.session
	s.space.script.Store(nil)
	close(sc.done)
	s.script = nil
	s.selected = sc.began
}

// InScript reports whether a script runs the current command.
func (s *Session) InScript() bool { return s.script != nil }

// Slow is called once if the script is slow. Other goroutines then take over the event loop of its
// session and those that wait for the gate, so that SCRIPT KILL can be read.
func (sc *Script) Slow() {
	close(sc.slow)
	sc.session.MayWait()
}

// noteRead keeps the name: a script's arguments are its own copies.
func (sc *Script) noteRead(k Key, seen condition) {
	if _, known := sc.read[k]; !known {
		sc.read[k] = seen
	}
}

// write carries out a write of the script, conditional on what the script has read of the key.
func (sc *Script) write(k Key, cmd cache.Command) (cache.Reply, error) {
	if sc.session.cancellation != nil || sc.session.missing != nil { // pcall may have caught that, and it will start again
		return cache.Reply{}, errRestart
	}
	callerRepeats := cmd.Seen != nil // it is Session.update
	seen, wasRead := sc.read[k]
	if wasRead {
		seen.imposeOn(&cmd)
	}
	reply, err := k.Region.Do(sc.session.ctx, cmd)
	if err != nil {
		return reply, err
	}
	if !reply.Conflict {
		delete(sc.read, k)
		sc.wrote.Store(true)
		return reply, nil
	}
	if !wasRead {
		return reply, nil
	}
	if !sc.wrote.Load() {
		sc.restart = true
		sc.interpreter.Cancel(errRestart)
		return reply, errRestart
	}
	delete(sc.read, k)
	if callerRepeats {
		return reply, nil
	}
	cmd.Seen = nil
	return k.Region.Do(sc.session.ctx, cmd)
}

// ErrLoading has the words of Redis, since many programs compare the whole text. The reason is in
// the log and in INFO.
const ErrLoading = wire.Error("LOADING Redis is loading the dataset in memory")

// LeftDatabase reports whether the script has selected another database than the one it began in.
func (sc *Script) LeftDatabase() bool { return sc.session.selected.db != sc.began.db }

// RequireLoaded fails if a command of the script needs a region of another database that is not
// loaded. A script cannot wait, as it holds the gate. If it can start again it is cancelled, and
// CancelScript ends the running script if it can start again, and reports whether it has.
// TakeCancellation then returns why.
func (s *Session) CancelScript(why error) (cancelled bool) {
	sc := s.script
	if sc.nested || sc.wrote.Load() {
		return false
	}
	s.cancellation = why
	sc.interpreter.Cancel(why)
	return true
}

// TakeCancellation returns why CancelScript has ended the last script, or nil.
func (s *Session) TakeCancellation() error {
	why := s.cancellation
	s.cancellation = nil
	return why
}

// TakeMissing returns the region.
func (sc *Script) RequireLoaded(needed Regions) error {
	for _, r := range needed {
		if slices.Contains(sc.began.db.Regions, r) || !r.unloaded() {
			continue
		}
		if !sc.nested && !sc.wrote.Load() {
			sc.session.missing = r
			sc.interpreter.Cancel(cache.ErrLoading)
		}
		return ErrLoading
	}
	return nil
}

// TakeMissing returns the region for which the last script was cancelled, or nil.
func (s *Session) TakeMissing() *Region {
	r := s.missing
	s.missing = nil
	return r
}

// KillScript cancels the running script, unless it has written something.
func (k *Keyspace) KillScript(why error) (running, killed bool) {
	sc := k.script.Load()
	if sc == nil {
		return false, false
	}
	if sc.wrote.Load() {
		return true, false
	}
	sc.interpreter.Cancel(why)
	return true, true
}
