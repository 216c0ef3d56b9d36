// SPDX-License-Identifier: Apache-2.0

package shadow

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
)

// Unconfirmed are the changes that a host keeps of one database, as a follower or from its files.
type Unconfirmed struct {
	any atomic.Bool // a generation is not empty

	mu           sync.Mutex // guards the generations
	newer, older generation // the next confirmation covers the older one
	lastKeys     int        // of the last generation that was confirmed, as a guess for the next
	turns        int        // counts how else that has been replaced
}

// NewUnconfirmed returns none.
func NewUnconfirmed() *Unconfirmed { return &Unconfirmed{} }

// Any reports whether there are changes.
func (u *Unconfirmed) Any() bool { return u.any.Load() }

type generation struct {
	keys   map[string]Changes
	ranges []cache.Change // removals of many keys
	bytes  int
}

// Changes are what has become of one key.
type Changes struct {
	result    *cache.Element // the last that this copy has known; nil if only the tier has it
	effects   []journal.Put  // those that have followed, for which memory has lacked the key
	inherited bool           // the result is from files or from another host's queue, so the tier may have a later version
}

// NeedsStored reports whether Result uses its argument.
func (c Changes) NeedsStored() bool { return c.result == nil || c.inherited }

// Result returns the key after the changes, and whether the tier may lack that. stored is the tier's version.
func (c Changes) Result(stored cache.Element) (e cache.Element, changed bool) {
	e, changed = stored, c.result != nil && !c.result.Stamp.Before(stored.Stamp)
	if changed {
		e = *c.result
	}
	if e.Stamp == stored.Stamp && stored.Attr != nil { // only the lifetime can be new, and files may end amid a fetched value
		e.Value = stored.Value
	}
	for i := range c.effects {
		if next, err := c.effects[i].Onto(&e); err == nil { // else the tier has had that one, or the key has ended
			e, changed = next, true
		}
	}
	return asStored(e), changed
}

const (
	// keyWeight is about what a key takes in a generation, beside its name.
	keyWeight = 128
	// maxUnconfirmed bounds the bytes of a generation. It is that of the primary's queue, which refuses writes beyond it.
	maxUnconfirmed = 64 << 20
	// maxGuess bounds the keys for which a new generation has room.
	maxGuess = 4096
)

// openLocked precedes an addition to the newer generation.
func (u *Unconfirmed) openLocked() {
	if u.newer.bytes > maxUnconfirmed {
		u.newer, u.older = generation{}, u.newer
		u.turns++
	}
	if u.newer.keys == nil {
		u.newer.keys = make(map[string]Changes, u.lastKeys)
		u.any.Store(true)
	}
}

// keep changes the entry of a key in the newer generation.
func (u *Unconfirmed) keep(key string, size int, change func(*Changes)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.openLocked()
	kept := u.newer.keys[key]
	if kept.result != nil {
		u.newer.bytes -= kept.result.Value.Size()
	}
	change(&kept)
	if kept.result != nil {
		u.newer.bytes += kept.result.Value.Size()
	}
	u.newer.keys[key] = kept
	u.newer.bytes += size
}

// KeepResult is given a change that memory has applied.
func (u *Unconfirmed) KeepResult(e cache.Element) {
	u.keep(e.Key, len(e.Key)+keyWeight, func(kept *Changes) { *kept = Changes{result: &e} })
}

// KeepEffect is given one for which memory has lacked the key.
func (u *Unconfirmed) KeepEffect(p *journal.Put) {
	effect := journal.Put{Change: p.Change}
	e := &effect.Element
	e.Key, e.Value.Bytes = strings.Clone(e.Key), strings.Clone(e.Value.Bytes)
	u.keep(e.Key, len(e.Key)+len(e.Value.Bytes)+keyWeight, func(kept *Changes) { kept.effects = append(kept.effects, effect) })
}

// KeepRange is given a removal of many keys.
func (u *Unconfirmed) KeepRange(op cache.Op, name string, stamp cache.Stamp) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.openLocked()
	u.newer.ranges = append(u.newer.ranges, journal.Removal("", op, strings.Clone(name), stamp))
	u.newer.bytes += len(name) + keyWeight
}

// Inherit is given a change of any kind that this process has not had from the log. It keeps the strings of a result.
func (u *Unconfirmed) Inherit(c cache.Change) {
	switch e := c.Element; {
	case RemovesMany(c.Op, e.Key):
		u.KeepRange(c.Op, e.Key, e.Stamp)
	case changelog.IsEffect(&c):
		u.KeepEffect(&journal.Put{Change: c})
	default:
		u.keep(e.Key, len(e.Key)+keyWeight, func(kept *Changes) { *kept = Changes{result: &e, inherited: true} })
	}
}

// All returns the changes, those of each key in their order.
func (u *Unconfirmed) All() (all []cache.Change) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, g := range []*generation{&u.older, &u.newer} {
		all = append(all, g.ranges...)
		for _, kept := range g.keys {
			if kept.result != nil {
				all = append(all, journal.ChangeOf(*kept.result))
			}
			for _, effect := range kept.effects {
				all = append(all, effect.Change)
			}
		}
	}
	return all
}

// EndRanges passes on the removals of many keys, and forgets them.
func (u *Unconfirmed) EndRanges(last func(cache.Change)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, removal := range slices.Concat(u.older.ranges, u.newer.ranges) {
		last(removal)
	}
	u.older.ranges, u.newer.ranges = nil, nil
	u.dropIfEmptyLocked()
}

// ChangesOf joins both generations.
func (u *Unconfirmed) ChangesOf(key string) (kept Changes, found bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	older, inOlder := u.older.keys[key]
	newer, inNewer := u.newer.keys[key]
	if newer.result != nil {
		return newer, true
	}
	return Changes{older.result, slices.Concat(older.effects, newer.effects), older.inherited}, inOlder || inNewer
}

// End forgets a key, and calls last unless that has been done before.
func (u *Unconfirmed) End(key string, last func()) {
	if !u.any.Load() {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	_, inOlder := u.older.keys[key]
	_, inNewer := u.newer.keys[key]
	if !inOlder && !inNewer {
		return
	}
	last()
	delete(u.older.keys, key)
	delete(u.newer.keys, key)
	u.dropIfEmptyLocked()
}

func (u *Unconfirmed) dropIfEmptyLocked() {
	if len(u.older.keys)+len(u.newer.keys)+len(u.older.ranges)+len(u.newer.ranges) == 0 {
		u.dropLocked()
	}
}

// Drop forgets all.
func (u *Unconfirmed) Drop() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.dropLocked()
}

func (u *Unconfirmed) dropLocked() {
	u.newer, u.older = generation{}, generation{}
	u.any.Store(false)
}

// Keys returns those with changes, some perhaps twice.
func (u *Unconfirmed) Keys() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(u.older.keys)), maps.Keys(u.newer.keys))
}

// Age precedes a request for a confirmation, and returns what follows its answer.
func (u *Unconfirmed) Age() (confirmed func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.older.keys == nil {
		u.newer, u.older = generation{}, u.newer
	}
	asked := u.turns
	return func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.turns == asked {
			u.older, u.lastKeys = generation{}, min(len(u.older.keys), maxGuess)
			u.any.Store(u.newer.keys != nil)
		}
	}
}

// checkpoint forgets the changes from before its last call.
func (u *Unconfirmed) checkpoint() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.newer, u.older = generation{}, u.newer
	u.any.Store(u.older.keys != nil)
}
