// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"fmt"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/regions/exact"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/bulk"
)

// An exact region has no marker and evicts nothing, and its writes wait for the group by themselves.

func (x *exactEngine) Marked() bool         { return false }
func (x *exactEngine) Evictable() int64     { return 0 }
func (x *exactEngine) pace(context.Context) {}
func (x *exactEngine) setHeld(held bool)    { x.held.Store(held) }

func (x *exactEngine) whyImporting() string {
	if x.held.Load() {
		return bulk.WhyHeld
	}
	return ""
}

func (x *exactEngine) maxBytes() int64 {
	settings, _ := x.n.ccf.Region(x.name)
	return cmp.Or(settings.MaxBytes, ccf.MaxExactBytes)
}

func (x *exactEngine) ownLimit() int64 { return 0 }

func (x *exactEngine) sizeOf(key string, v cache.Value, _, _ bool) (bulk.Size, error) {
	const framing = 4 << 10 // more than a write takes beside its key and value
	size := bulk.Size{Keys: 1, Bytes: int64(len(key) + v.Size()), Memory: exact.ElementWeight + store.Weight(key, &v)}
	if size.Bytes+framing > exact.MaxWrite {
		return size, fmt.Errorf("%w: one write to the exact region %s may have %d MiB", cache.ErrTooLarge, x.name, exact.MaxWrite>>20)
	}
	return size, nil
}

// settleImport reads the group's clock by a removal that finds nothing, and is stamped all the same.
func (x *exactEngine) settleImport(ctx context.Context) (version uint64, err error) {
	reply, err := x.do(context.WithoutCancel(ctx), cache.Command{Op: cache.RemoveGroup, Region: x.name, Key: store.ImportMarker}, false)
	return reply.Stamp.Time, err
}
