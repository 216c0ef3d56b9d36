// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"cmp"
	"context"
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/regions/exact"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/bulk"
)

// The methods in this file support bulk imports. An exact region stores no import marker and evicts
// nothing. It needs no pacing, because each write already waits for the Raft group.

func (x *Region) Marked() bool         { return false }
func (x *Region) Evictable() int64     { return 0 }
func (x *Region) Pace(context.Context) {}
func (x *Region) SetHeld(held bool)    { x.held.Store(held) }

func (x *Region) WhyImporting() string {
	if x.held.Load() {
		return bulk.WhyHeld
	}
	return ""
}

func (x *Region) MaxBytes() int64 {
	settings, _ := x.process.CCF.Region(x.name)
	return cmp.Or(settings.MaxBytes, ccf.MaxExactBytes)
}

func (x *Region) OwnLimit() int64 { return 0 }

func (x *Region) SizeOf(key string, v cache.Value, _, _ bool) (bulk.Size, error) {
	const framing = 4 << 10 // upper bound on the size of a write apart from its key and value
	size := bulk.Size{Keys: 1, Bytes: int64(len(key) + v.Size()), Memory: exact.ElementWeight + store.Weight(key, &v)}
	if size.Bytes+framing > exact.MaxWrite {
		return size, fmt.Errorf("%w: one write to the exact region %s may have %d MiB", cache.ErrTooLarge, x.name, exact.MaxWrite>>20)
	}
	return size, nil
}

// SettleImport returns a current version from the group's clock. It obtains the version by removing
// a group that has no keys, since even that removal gets a stamp.
func (x *Region) SettleImport(ctx context.Context) (version uint64, err error) {
	reply, err := x.Execute(context.WithoutCancel(ctx), cache.Command{Op: cache.RemoveGroup, Region: x.name, Key: store.ImportMarker}, false)
	return reply.Stamp.Time, err
}
