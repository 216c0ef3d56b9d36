// SPDX-License-Identifier: Apache-2.0

package shadow

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/journal"
)

// Unconfirmed are the changes that a follower of one database keeps.
type Unconfirmed struct {
	any  atomic.Bool   // a generation is not empty
	wake chan struct{} // has room for one

	mu           sync.Mutex // guards the generations
	newer, older generation // the next confirmation covers the older one
	lastKeys     int        // of the last generation that was confirmed, as a guess for the next
	turns        int        // counts how else that has been replaced
}

// NewUnconfirmed returns none.
func NewUnconfirmed() *Unconfirmed { return &Unconfirmed{wake: make(chan struct{}, 1)} }

// Any reports whether there are changes.
func (u *Unconfirmed) Any() bool { return u.any.Load() }

// Begun gets a value when Any may have become true.
func (u *Unconfirmed) Begun() <-chan struct{} { return u.wake }

type generation struct {
	keys  map[string]Changes
	bytes int
}

// Changes are what has become of one key.
type Changes struct {
	result  *cache.Element // the last that this copy has known; nil if only the tier has it
	effects []journal.Put  // those that have followed, for which memory has lacked the key
}

// NeedsStored reports whether Result uses its argument.
func (c Changes) NeedsStored() bool { return c.result == nil }

// Result returns the key after the changes, and whether the tier may lack that. stored is the tier's version.
func (c Changes) Result(stored cache.Element) (e cache.Element, changed bool) {
	e, changed = stored, c.result != nil
	if changed {
		e = *c.result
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

// keep changes the entry of a key in the newer generation.
func (u *Unconfirmed) keep(key string, size int, change func(*Changes)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.newer.bytes > maxUnconfirmed {
		u.newer, u.older = generation{}, u.newer
		u.turns++
	}
	if u.newer.keys == nil {
		u.newer.keys = make(map[string]Changes, u.lastKeys)
		u.any.Store(true)
		sleep.Wake(u.wake)
	}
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

// ChangesOf joins both generations.
func (u *Unconfirmed) ChangesOf(key string) (kept Changes, found bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	older, inOlder := u.older.keys[key]
	newer, inNewer := u.newer.keys[key]
	if newer.result != nil {
		return newer, true
	}
	return Changes{older.result, slices.Concat(older.effects, newer.effects)}, inOlder || inNewer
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
	if len(u.older.keys)+len(u.newer.keys) == 0 {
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
