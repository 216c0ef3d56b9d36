// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"hash/maphash"
	"strings"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/store"
)

// A merge must not bring back a key that a client has removed during its build, but a removed key
// leaves nothing in the table. So the stage records the removals. Every host does that, because any
// host may be the primary by the time of the switch. Only the primary evaluates them, and it lists the
// result in the switch, so that all hosts and a restart discard the same staged keys.
//
// A write is recorded like a removal, because its key may expire or be evicted before the switch.

// stageRemovals holds what clients have removed from a database since its stage began.
type stageRemovals struct {
	mu     sync.Mutex
	all    bool
	keys   map[uint64]bool // hashes with removalSeed, which take less memory than the keys
	ranges map[removedRange]bool
}

// A removedRange is a group, prefix or tag; see store.InRange.
type removedRange struct {
	op   cache.Op
	name string
}

var removalSeed = maphash.MakeSeed()

func newStageRemovals() *stageRemovals {
	return &stageRemovals{keys: map[uint64]bool{}, ranges: map[removedRange]bool{}}
}

// NoteRemoval must be called for each removal or write by a client, but not for evictions and expiries. found
// is true if the removal has found a key. Any goroutine may call NoteRemoval.
func (d *Dataset) NoteRemoval(op cache.Op, name string, found bool) {
	s := d.stage.Load()
	if s == nil || s.removals == nil {
		return
	}
	s.removals.mu.Lock()
	defer s.removals.mu.Unlock()
	s.removals.add(op, name, found)
}

// add records a removal. The caller must hold the lock that guards r.
func (r *stageRemovals) add(op cache.Op, name string, found bool) {
	switch {
	case op == cache.RemoveAll:
		r.all = true
	case op == cache.Put:
		r.keys[maphash.String(removalSeed, name)] = true
	case op != cache.Remove || cache.IsPrefix(name):
		r.ranges[removedRange{op, strings.Clone(name)}] = true
	case found:
		r.keys[maphash.String(removalSeed, name)] = true
	}
}

// covers reports whether a recorded removal applies to a key. attr may be nil. The caller must hold the
// lock that guards r.
func (r *stageRemovals) covers(key string, attr *cache.Attributes) bool {
	for within := range r.ranges {
		if store.InRange(within.op, within.name, key, attr) {
			return true
		}
	}
	return r.all || r.keys[maphash.String(removalSeed, key)]
}

// ListRemovals completes a SwitchToStage step on the primary with the staged keys that clients have removed.
func (d *Dataset) ListRemovals(step *Step) {
	s := d.stage.Load()
	if s == nil || s.removals == nil {
		return
	}
	r := s.removals
	r.mu.Lock()
	defer r.mu.Unlock()
	step.Flushed = r.all
	if r.all || len(r.keys)+len(r.ranges) == 0 {
		return
	}
	var list []byte
	var attr cache.Attributes
	s.keys.Table.Walk(func(e *store.Entry) {
		if key := e.LentKey(); r.covers(key, e.AttrIn(&attr)) {
			list = valuecodec.AppendText(list, key)
		}
	}, NoFlush)
	step.Keys = string(list)
}

// dropRemoved discards the staged keys that a SwitchToStage step lists, and returns their number.
func dropRemoved(staged *store.Table, step *Step) (dropped int) {
	before := staged.Len()
	if step.Flushed {
		staged.SweepSome(nil, func(*store.Record) store.Verdict { return store.Drop })
	}
	var at store.Cursor
	for in := (valuecodec.Reader{Rest: step.Keys}); in.Rest != "" && in.Bad == ""; {
		key := in.Text()
		hash := staged.Hash(key)
		staged.Lock(hash)
		at.Seek(staged, key, hash)
		at.Drop()
		staged.Unlock(hash)
	}
	return before - staged.Len()
}
