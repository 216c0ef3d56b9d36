// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/store"
)

// A Backing is a backing tier: a remote server that stores all keys of a region, of which memory
// caches a part. Key listings therefore come from the tier, and a failed read is an error rather
// than a cache miss. The tier can be turned on and off while the region is in use.
type Backing interface {
	// Watch calls changed once immediately. It calls it again, under the exclusive command lock,
	// whenever State or the Store's tiers change.
	Watch(changed func())
	// State reports whether the region has a backing tier, and whether all keys have been copied to
	// the tier. Until they have, memory holds all keys.
	State() (backed, whole bool)
	// NeedsPrimary reports whether this host is a replica of a database with a tier, which may
	// be missing a key or a write.
	NeedsPrimary() bool
	// Pin starts recording changes to a key, so that its state stays known even if it is evicted.
	// It must be called before the key is read from the tier. It returns nil if there is no tier or
	// this host is not the primary.
	Pin(key string) Pin
	// Pinned returns the element that a Pin holds for key. known is false if the key is not pinned,
	// or its pin has no state yet. The element may have expired.
	Pinned(key string) (e cache.Element, found, known bool)
	// Crowded reports whether a writer has to wait for the tier before its next write.
	Crowded() bool
	// Count returns how many keys match.
	Count(ctx context.Context, match func(key string) bool) (int, error)
	// Scan returns about n keys and the next cursor, which has 45 bits and is 0 at the end.
	Scan(ctx context.Context, cursor uint64, n int) (keys []string, next uint64, err error)
}

// A Pin keeps a key available while a command needs it. Fill stores the result of reading the key,
// and the pin tracks later changes until Release.
type Pin = interface {
	Fill(e cache.Element, found bool)
	Release()
}

// Backed reports whether the region currently has a backing tier.
func (r *Region) Backed() bool { return r.backed.Load() }

// CountBacked returns the number of keys in the backing tier. counted is false if memory holds all
// keys, in which case the caller should count memory instead.
func (r *Region) CountBacked(ctx context.Context) (n int, counted bool, err error) {
	if !r.tierHasAllKeys.Load() {
		return 0, false, nil
	}
	n, err = r.backing.Count(ctx, func(name string) bool { return name != store.ImportMarker })
	if r.tierTurnedOff(err) {
		return 0, false, nil
	}
	return n, true, err
}

// tierTurnedOff reports whether a listing failed because the backing tier was turned off meanwhile.
// Memory then holds all keys.
func (r *Region) tierTurnedOff(err error) bool {
	backed, _ := r.backing.State()
	return err != nil && !backed
}

// count returns the number of keys of a region as the session sees it.
func (l keyLister) count(r *Region) int {
	visible := func(name string) bool {
		_, ok := l.visible(r, name)
		return ok
	}
	switch listed := r.tierHasAllKeys.Load(); {
	case listed && l.hasBufferedWrites():
		return len(l.matching(r, visible))
	case listed:
		n, err := r.backing.Count(l.Session.ctx, visible)
		if r.tierTurnedOff(err) {
			return r.Len()
		}
		failWithReadError(l.Session, err)
		return n
	case l.hasBufferedWrites():
		return l.Session.writeBuffer.len(l.Session.now, r)
	}
	return r.Len()
}

// failRead handles an error from reading a key in r. If the error cannot be treated as a cache
// miss, it fails the current command and prevents its writes.
func failRead(s *Session, r *Region, err error) {
	if r.Backed() {
		failWithReadError(s, err)
	}
}

// failWithReadError fails the current command with err and prevents its writes. It does nothing if
// err is nil, if a transaction is being committed, or if the command has already failed this way.
func failWithReadError(s *Session, err error) {
	if err == nil || s.committing || s.readErr != nil {
		return
	}
	s.readErr = cmp.Or(asTierError(err), err)
	s.Transaction().Refuse(s.readErr)
}

// asTierError returns the error that a client gets for a failed read of the backing tier. It
// returns nil if err is nil or has another cause.
func asTierError(err error) error {
	if _, overLimit := err.(wire.LimitError); overLimit || err == nil || err == ErrLoading || err == ErrMissed {
		return nil
	}
	return fmt.Errorf("cannot read from the remote tier: %w", err)
}

// TierError returns an error if k is not available because the backing tier has failed to return
// it for the current request. Call it after EnsureFetched.
func TierError(s *Session, k Key) error {
	if s.fetchError(k) == nil || !k.Region.Backed() {
		return nil
	}
	if _, known := k.readWithoutWaiting(k.Region.Now()); known {
		return nil
	}
	return asTierError(s.fetchError(k))
}

// TakeReadError returns and clears the error of a read that failed during the last command. If it
// is not nil, it replaces the command's reply.
func TakeReadError(s *Session) (err error) {
	if s.readErr != nil {
		err, s.readErr = s.readErr, nil
	}
	return err
}

// scanStored returns about n key names of r, starting at a position, and the next position. It
// lists the backing tier if that has all keys, and the Store otherwise. It ignores the write
// buffer.
func (l keyLister) scanStored(r *Region, from uint64, n int) (names []string, next uint64) {
	if !r.tierHasAllKeys.Load() {
		return r.Scan(from, n)
	}
	next = from >> positionZeros
	for more := true; more; more = n == math.MaxInt && next != 0 {
		page, cursor, err := r.backing.Scan(l.Session.ctx, next, n)
		// The tier was turned off during the scan, so list memory instead. Return all keys at once,
		// because the caller would mistake a memory cursor for a tier cursor.
		if r.tierTurnedOff(err) {
			return r.Scan(0, math.MaxInt)
		}
		failWithReadError(l.Session, err)
		names, next = append(names, page...), cursor
	}
	slices.Sort(names)
	return slices.Compact(names), next << positionZeros
}
