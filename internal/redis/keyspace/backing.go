// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"lateral/cache"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/store"
)

// A Backing is a remote tier that has all keys of a region. So it lists them, and its failure is no miss. It comes and
// goes while the region is in use.
type Backing interface {
	// Watch calls changed now, and under the exclusive gate whenever State or the Store's tiers have changed.
	Watch(changed func())
	// State reports whether the region has the tier, and whether that has been given all keys. Until then memory has.
	State() (backed, whole bool)
	// NeedsPrimary reports whether this host is a follower whose tiers, of any kind, may lack a key or a write.
	NeedsPrimary() bool
	// Pin precedes a read of a key. It returns nil without the tier, and on another host than the primary.
	Pin(key string) Pin
	// Pinned returns what a pin knows of a key. The element may have expired.
	Pinned(key string) (e cache.Element, found, known bool)
	// IsOnlyAck reports whether a write waits for nothing but the tier. Such a wait cannot fail.
	IsOnlyAck() bool
	// Crowded reports whether a writer has to wait for the tier before its next write.
	Crowded() bool
	// Count returns how many keys match.
	Count(ctx context.Context, match func(key string) bool) (int, error)
	// Scan returns about n keys, and a cursor of 45 bits, which is 0 at the end.
	Scan(ctx context.Context, cursor uint64, n int) (keys []string, next uint64, err error)
}

// A Pin follows the changes of a key, from the result of a read on.
type Pin = interface {
	Fill(e cache.Element, found bool)
	Release()
}

// Backed reports whether the region has such a tier at present.
func (r *Region) Backed() bool { return r.backed.Load() }

// CountBacked returns how many keys that tier has, unless memory has them all.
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

// tierTurnedOff reports whether a listing has failed because the tier was turned off meanwhile. Memory then has all keys.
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

// failRead makes the current command fail, and keeps it from writing.
func failRead(s *Session, r *Region, err error) {
	if r.Backed() {
		failWithReadError(s, err)
	} else if errors.Is(err, cache.ErrLoading) { // its disk has lost keys that another host has
		failWithReadError(s, ErrLoading)
	}
}

// failWithReadError is failRead whatever has become of the tier.
func failWithReadError(s *Session, err error) {
	if err == nil || s.committing || s.readErr != nil {
		return
	}
	if _, overLimit := err.(wire.LimitError); !overLimit && err != ErrLoading && err != ErrMissed {
		err = fmt.Errorf("cannot read from the remote tier: %w", err)
	}
	s.readErr = err
	s.Transaction().Refuse(err)
}

// TakeReadError follows a command, and returns what replaces its reply.
func TakeReadError(s *Session) (err error) {
	if s.readErr != nil {
		err, s.readErr = s.readErr, nil
	}
	return err
}

// scanStored is Store.Scan of all keys, wherever they are.
func (l keyLister) scanStored(r *Region, from uint64, n int) (names []string, next uint64) {
	if !r.tierHasAllKeys.Load() {
		return r.Scan(from, n)
	}
	next = from >> positionZeros
	for more := true; more; more = n == math.MaxInt && next != 0 {
		page, cursor, err := r.backing.Scan(l.Session.ctx, next, n)
		if r.tierTurnedOff(err) { // the caller would take a cursor of memory for one of the tier
			return r.Scan(0, math.MaxInt)
		}
		failWithReadError(l.Session, err)
		names, next = append(names, page...), cursor
	}
	slices.Sort(names)
	return slices.Compact(names), next << positionZeros
}
