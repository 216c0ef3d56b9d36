// SPDX-License-Identifier: Apache-2.0

package library

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"lateral/internal/db/settingstore"
	"lateral/internal/redis/wire"
)

// ChangeTimeout bounds a change. It is long enough for the slowest failover, and
// equals the longest wait of a command on keys.
const ChangeTimeout = 40 * time.Second

// Change applies an edit to the libraries of the cluster, and waits until all hosts have the
// result. The caller must not hold the command lock.
//
// The edit may be called several times. Nothing waits between its last call and the storing of its
// result, so the edit can cancel the change up to the last moment by returning an error.
func (r *Registry) Change(ctx context.Context, edit Edit) error {
	ctx, cancel := context.WithTimeout(ctx, ChangeTimeout)
	defer cancel()
	done, err := r.confirmUnchanged(ctx, edit)
	for !done {
		err = r.changeUnderLock(ctx, edit)
		done = !errors.Is(err, settingstore.ErrReservationLost) || ctx.Err() != nil
	}
	return err
}

// confirmUnchanged completes an edit that changes nothing, without taking the lock or storing
// anything. That is the usual case, because applications load their libraries whenever they start.
func (r *Registry) confirmUnchanged(ctx context.Context, edit Edit) (done bool, err error) {
	before := r.Current()
	after, err := edit(before)
	changesNothing := func() bool { return r.Current() == before && len(Entries(before, after, r.store.Unsettled())) == 0 }
	if err != nil || !changesNothing() {
		return false, nil
	}
	err = r.store.AwaitCurrent(ctx)
	// The libraries may come from a change that is still on its way to the other hosts.
	if err == nil && r.replicated.Load() != before {
		err = r.store.Replicate(ctx)
		// Full disks may lack other settings, and still have the libraries.
		if errors.Is(err, settingstore.ErrNotStored) && r.store.IsPersisted() && r.store.IsSaved(entryPrefix) {
			err = nil
		}
		err = inDoubt(err)
	}
	if err != nil {
		return true, err
	}
	r.replicated.Store(before)
	// This host may have learned of a newer change during the wait.
	return changesNothing(), nil
}

func (r *Registry) changeUnderLock(ctx context.Context, edit Edit) error {
	var before, after *Set
	applied := false
	err := r.store.WithLockLikeKeys(ctx, func(l *settingstore.Lock) (err error) {
		before = r.Current()
		if after, err = edit(before); err != nil {
			return err
		}
		var names []string
		for _, e := range Entries(before, after, l.Unsettled()) {
			names = append(names, e.Name)
		}
		if err := l.Reserve(ctx, names...); err != nil {
			return err
		}
		// The reservation may have waited for a failover, in which the lock was lost.
		if r.Current() != before {
			return settingstore.ErrReservationLost
		}
		if after, err = edit(before); err == nil {
			err = l.Put(ctx, Entries(before, after, l.Unsettled())...)
		}
		applied = err == nil
		return err
	})
	if errors.Is(err, settingstore.ErrUnconfirmed) {
		return inDoubt(err)
	}
	if err == nil || !applied {
		return err
	}
	// The lock may have been lost in a failover, and another host may have made a conflicting change
	// without seeing this one. Under a new lock, this host has received any such change.
	return inDoubt(r.store.WithLockLikeKeys(ctx, func(*settingstore.Lock) error { return r.checkInForce(before, after) }))
}

// checkInForce returns an error unless calls reach the libraries that a change has added.
func (r *Registry) checkInForce(before, after *Set) error {
	current := r.Current()
	for _, lib := range after.All() {
		stored := current.Library(lib.Name)
		isHidden := func(f *Function) bool { return current.Function(f.Name) != f }
		if lib != before.Library(lib.Name) && (stored == nil || stored.encoded != lib.encoded || slices.ContainsFunc(stored.Functions, isHidden)) {
			return errors.New("a simultaneous change on another host conflicts with the library " + lib.Name)
		}
	}
	return nil
}

// inDoubt returns the reply for a change that was applied but not confirmed. It does not wrap the
// cause, which could become a LOADING reply and so claim that nothing was changed.
func inDoubt(cause error) error {
	if cause == nil {
		return nil
	}
	return wire.Error("INDOUBT the change of the libraries is not confirmed; check FUNCTION LIST: " + strings.TrimPrefix(cause.Error(), "nothing was changed: "))
}

// Reserve must precede the Put of a transaction, whose changes are not known in advance. It covers
// the existing libraries, and those with the given names.
func (r *Registry) Reserve(ctx context.Context, l *settingstore.Lock, added []string) error {
	var names []string
	for _, name := range added {
		names = append(names, entryPrefix+name)
	}
	for _, lib := range r.Current().All() {
		names = append(names, entryPrefix+lib.Name)
	}
	return l.Reserve(ctx, names...)
}

// Entries returns the shared entries that turn one set into another.
//
// unsettled lists the entries that a failed host may have changed without telling anyone. Such an
// entry is written even if it seems to need no change, so that the failed host's change loses when
// that host returns. This concerns a library that is loaded again with the same code, and a flush of
// a library that this host has never seen.
//
// Unchanged code is also written if it has variables, because the load must reset them on the primary.
func Entries(before, after *Set, unsettled []string) (entries []settingstore.Entry) {
	for _, lib := range before.All() {
		if after.Library(lib.Name) == nil {
			entries = append(entries, settingstore.Entry{Name: entryPrefix + lib.Name, Unset: true})
		}
	}
	for _, entry := range unsettled {
		name, isLibrary := strings.CutPrefix(entry, entryPrefix)
		if isLibrary && after.flushed && before.Library(name) == nil && after.Library(name) == nil {
			entries = append(entries, settingstore.Entry{Name: entry, Unset: true})
		}
	}
	for _, lib := range after.All() {
		old := before.Library(lib.Name)
		isLoaded := old != lib
		if isLoaded && (old == nil || old.encoded != lib.encoded || slices.Contains(unsettled, entryPrefix+lib.Name) || lib.hasVariables()) {
			entries = append(entries, settingstore.Entry{Name: entryPrefix + lib.Name, Value: lib.encoded})
		}
	}
	return entries
}
