// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"lateral/internal/base/sleep"
)

// No client may see a change that a crash could undo. A change is therefore first prepared: its entries
// are wrapped in an entry that has no effect, which the hosts store like any other. The entries are applied
// only after that.
//
// If the host that makes the change fails in between, its clients may already have seen the change. Any
// other host therefore finishes a prepared change: when the view changes, when it starts, when it takes
// the Lock, and otherwise after finishDelay.

const (
	// preparedName is the name of the entry whose value holds the entries of the prepared change.
	preparedName = "prepared"
	// finishDelay is how long a host leaves a prepared change to the host that makes it.
	finishDelay = time.Second
)

// ErrUnconfirmed is returned for a change that was prepared, but not confirmed in time.
var ErrUnconfirmed = errors.New("the change is not confirmed, and may still take effect")

var errOtherBranch = errors.New("nothing was changed, because a takeover has replaced this host's settings")

// prepare returns the entry that holds a prepared change. All of the entries have the same version.
func prepare(entries []Entry) Entry {
	return Entry{Name: preparedName, Value: string(AppendEntries(nil, entries)), Unset: true, Version: entries[0].Version}
}

// ending returns the entry that replaces a prepared change, once that has been applied or withdrawn.
func ending(prepared Entry) Entry {
	return Entry{Name: preparedName, Unset: true, Version: min(prepared.Version+1, maxVersion)}
}

// prepared returns the entry of the prepared change, if there is one.
func (s *Store) prepared() (_ Entry, exists bool) {
	e := (*s.entries.Load())[preparedName]
	return e, e.Value != ""
}

// apply puts a prepared change in force, and with that sends it to the other hosts. It does nothing if
// the store has left the branch on which the change was prepared.
func (s *Store) apply(prepared Entry, branch string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.branch() != branch {
		return errOtherBranch
	}
	entries, _ := DecodeEntries(prepared.Value) // a malformed change has no entries
	s.mergeLocked(Change{Entries: append(entries, ending(prepared))})
	return nil
}

// commit waits until the hosts have stored a change that this host has prepared, and applies the change.
func (s *Store) commit(ctx context.Context, prepared Entry, branch string) error {
	switch err := s.Replicate(ctx); {
	case errors.Is(err, ErrNotStored):
		s.Merge(Change{Entries: []Entry{ending(prepared)}})
		return nothingChanged(err)
	case err != nil:
		// Do not wrap the cause, which could become a LOADING reply and so claim that nothing was changed.
		return errors.Join(ErrUnconfirmed, errors.New(err.Error()))
	}
	return s.apply(prepared, branch)
}

// TestDisks fails if no disk would store a change. It must precede a step that cannot be withdrawn, such as a
// transaction or a change that is not prepared. It makes the hosts store an entry that has no effect.
// The caller must not hold the command lock.
func (l *Lock) TestDisks(ctx context.Context) error {
	if l.proposes {
		return nil
	}
	s := l.store
	s.Merge(Change{Entries: []Entry{ending(Entry{Version: cmp.Or(l.version, s.nextVersion())})}})
	if l.version != 0 {
		l.version += 2 // as after a prepared change
	}
	if err := s.Replicate(ctx); err != nil {
		return nothingChanged(err)
	}
	return nil
}

// finishPrepared completes the change that another caller has prepared, if there is one.
func (s *Store) finishPrepared(ctx context.Context) error {
	branch := s.branch()
	prepared, exists := s.prepared()
	if !exists {
		return nil
	}
	if err := s.Replicate(ctx); err != nil {
		return err
	}
	// Leave the change alone if it was withdrawn or replaced meanwhile.
	if current, _ := s.prepared(); current != prepared {
		return nil
	}
	return s.apply(prepared, branch)
}

// FinishAbandoned completes the prepared changes whose callers have failed or given up, until ctx ends.
func (s *Store) FinishAbandoned(ctx context.Context) {
	changed, stop := s.Changes()
	defer stop()
	for ctx.Err() == nil {
		prepared, exists := s.prepared()
		if !exists {
			select {
			case <-ctx.Done():
			case <-changed:
			}
			continue
		}
		sleep.For(ctx, finishDelay)
		if current, _ := s.prepared(); current == prepared && ctx.Err() == nil {
			attempt, cancel := context.WithTimeout(ctx, ChangeTimeout)
			s.finishPrepared(attempt) // the next round repeats a failed attempt
			cancel()
		}
	}
}

// BeforeNewView must be called before this host stores a vote or a view, which may let the cluster continue
// without the host that has made a change. It applies the change that another host has prepared, and saves
// the entries for which no other host has waited.
//
// A full disk must not prevent a vote, so errors are only reported by Unsaved.
func (s *Store) BeforeNewView() {
	branch := s.branch()
	prepared, exists := s.prepared()
	isForeign := exists && prepared.Version != s.lastPrepared.Load()
	if s.hasMissed.Swap(false) || s.unsaved.Load() != nil || isForeign {
		s.Save()
	}
	if current, _ := s.prepared(); isForeign && current == prepared {
		s.apply(prepared, branch)
	}
}
