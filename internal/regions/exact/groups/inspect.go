// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/snapshots"
	"lateral/internal/storage/store"
)

// The inspection methods in this file read this member's own state, which may be stale.

func (x *Region) Peek(_ int64, key string) (cache.Element, bool) {
	return x.state.Local().Get(key)
}

func (x *Region) Footprints(yield func(store.Footprint) bool) {
	const step = 1024 // keys per scan
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		var keys []string
		copied := x.state.Local()
		keys, cursor = copied.Scan(cursor, step)
		for _, key := range keys {
			e, found := copied.Get(key)
			if found && !yield(store.FootprintOf(&e)) {
				return
			}
		}
	}
}

func (x *Region) BytesOf(key string) int64 {
	e, found := x.state.Local().Get(key)
	if !found {
		return 0
	}
	return store.FootprintOf(&e).Bytes
}

type exactSnapshot struct {
	engine   *Region
	elements iter.Seq[*cache.Element]
}

// catchUpTime is how long NewSnapshot waits for the leader.
const catchUpTime = 3 * time.Second

// NewSnapshot prepares a snapshot of the region. It first does a read through the leader, which
// brings this member's state up to date. Without a majority it uses the local state and returns a
// caveat, since that is when a backup is needed most. The snapshot copies no keys, so it ignores
// the prefix.
func (x *Region) NewSnapshot(ctx context.Context, _ string) (_ snapshots.Snapshot, caveat string, err error) {
	if x.witness {
		return nil, "", errors.New("this node is a witness, and holds no keys; use another node")
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	_, err = x.Execute(ctx, cache.Command{Op: cache.Get, Key: "backup"}, true)
	if err != nil && (x.Group.Now() == 0 || x.Group.Status().Joining) {
		return nil, "", err
	}
	if err != nil {
		caveat = fmt.Sprintf("may lack the latest writes: %v", err)
	}
	return &exactSnapshot{engine: x}, caveat, nil
}

func (i *exactSnapshot) Take()         { i.elements = i.engine.state.Snapshot() }
func (i *exactSnapshot) Detach() error { return nil }
func (i *exactSnapshot) Close()        {}

func (i *exactSnapshot) Each(now int64, yield func(*cache.Element) bool) error {
	i.elements(func(e *cache.Element) bool { return !snapshots.LivesAt(e, now) || yield(e) })
	return nil
}
