// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/storage/store"
)

// A Spool stores the elements of a Snapshot outside memory.
type Spool interface {
	Add(*cache.Element)
	Flush() error
	// Each yields the elements in the order in which they were added.
	Each(yield func(*cache.Element) bool) error
	Close()
}

// A Snapshot holds all keys of a database at one point in time. Any in-sync host can take one while
// clients write.
//
// Valkey offers no consistent view to read from, so the point in time is chosen last. The Snapshot
// reads all keys, and then rereads those that have changed meanwhile, until few are left. It takes
// these last changes from the log. Nothing that was read from Valkey can be later than the chosen
// point, because Valkey receives a change only after every in-sync host has it.
type Snapshot struct {
	d        *Database
	ctx      context.Context
	spool    Spool
	recorder *recorder
	prefix   string // keys that do not start with prefix are left out

	added int // number of elements in the spool
	// spool entries before this index are ignored, because reading all keys had to start over
	first int
	// for each changed key, the spool index of its current element, or -1 if it has none
	latest map[string]int
	ranges []rangeRemoval

	last  recordedChanges // the final changes, collected by Take
	whole bool            // this host had seen all changes when Take was called
}

// maxPasses bounds how often a snapshot reads all keys, which it must repeat if the tier has moved
// slots meanwhile.
const maxPasses = 3

// NewSnapshot reads all keys that start with prefix into a spool. The caller then calls
// CatchUpWithWriters, Take, Detach, Each and Close, in that order.
func (d *Database) NewSnapshot(ctx context.Context, to Spool, prefix string) (*Snapshot, error) {
	i := &Snapshot{d: d, ctx: ctx, spool: to, prefix: prefix, recorder: d.beginRecording(), latest: map[string]int{}}
	err := i.readAll()
	for pass := 1; pass < maxPasses && errors.Is(err, masters.ErrMoved); pass++ {
		sleep.For(ctx, time.Second)
		err = i.readAll()
	}
	if err != nil {
		i.Close()
		return nil, err
	}
	return i, nil
}

func (i *Snapshot) readAll() error {
	i.first = i.added
	if err := i.d.ask(i.ctx, Request{Action: Sync}); err != nil {
		return err
	}
	return i.d.Walk(i.ctx, func(keys []string) error {
		keys = slices.DeleteFunc(keys, i.leavesOut)
		if len(keys) == 0 {
			return nil
		}
		return i.d.Load(i.ctx, keys, func(elements []cache.Element) error { return i.add(elements, false) })
	})
}

func (i *Snapshot) leavesOut(key string) bool { return !cache.HasPrefix(key, i.prefix) }

func (i *Snapshot) add(elements []cache.Element, changed bool) error {
	for n := range elements {
		if changed {
			i.latest[elements[n].Key] = i.added
		}
		i.spool.Add(&elements[n])
		i.added++
		if err := i.spool.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// CatchUpWithWriters rereads the keys that clients have changed since the snapshot began, until few
// are left. From then on the snapshot buffers each changed value in memory. To keep that buffer
// small, call Take or CatchUpWithWriters again soon.
func (i *Snapshot) CatchUpWithWriters() error {
	const fewKeys, maxRounds = 1024, 8
	for round := 0; round < maxRounds && i.recorder.pending() > fewKeys; round++ {
		if err := i.catchUp(); err != nil {
			return err
		}
	}
	if err := i.d.ask(i.ctx, Request{Action: Sync}); err != nil {
		return err
	}
	i.recorder.beginValues()
	return i.catchUp()
}

var errMissed = errors.New("this host has lost its data or its tier in the meantime; try again")

func (i *Snapshot) catchUp() error {
	c, whole := i.recorder.take()
	if !whole {
		return errMissed
	}
	_, err := i.apply(c)
	return err
}

// apply puts changes into the spool, and returns the keys that it has had to read from the tier.
func (i *Snapshot) apply(c recordedChanges) (read []string, _ error) {
	const page = 1024
	i.ranges = append(i.ranges, c.ranges...)
	var known []cache.Element
	for key, e := range c.keys {
		if i.leavesOut(key) {
			continue
		}
		i.latest[key] = -1
		if e == nil {
			read = append(read, key)
		} else if e.State == cache.Live {
			known = append(known, *e)
		}
	}
	for keys := range slices.Chunk(read, page) {
		if err := i.d.ask(i.ctx, Request{Action: Sync}); err != nil {
			return nil, err
		}
		if err := i.d.Load(i.ctx, keys, func(elements []cache.Element) error { return i.add(elements, true) }); err != nil {
			return nil, err
		}
	}
	return read, i.add(known, true)
}

// Take fixes the snapshot's point in time. The caller holds the command lock exclusively.
func (i *Snapshot) Take() {
	i.last, i.whole = i.recorder.take()
	i.whole = i.whole && i.d.replicator.Reads.HasLease()
}

var errOvertaken = errors.New("keys have changed before their values could be read; try again")

// Detach adds the final changes to the spool, and stops recording. It fails if a key that it had to
// read from the tier may have changed since Take.
func (i *Snapshot) Detach() error {
	defer i.d.endRecording(i.recorder)
	if !i.whole {
		return errMissed
	}
	read, err := i.apply(i.last)
	i.last = recordedChanges{}
	if err != nil || len(read) == 0 {
		return err
	}
	later, whole := i.recorder.take()
	changed := slices.ContainsFunc(read, func(key string) bool {
		_, changed := later.keys[key]
		return changed
	})
	if changed || len(later.ranges) > 0 || !whole || !i.d.replicator.Reads.HasLease() {
		return errOvertaken
	}
	return nil
}

// Each yields the elements that have not expired at the time now. yield must not retain them.
func (i *Snapshot) Each(now int64, yield func(*cache.Element) bool) error {
	n := -1
	return i.spool.Each(func(e *cache.Element) bool {
		n++
		latest, changed := i.latest[e.Key]
		outdated := n < i.first || (changed && latest != n)
		removed := slices.ContainsFunc(i.ranges, func(r rangeRemoval) bool { return r.covers(e) })
		return outdated || removed || e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now) || yield(e)
	})
}

// Close releases the snapshot and its spool.
func (i *Snapshot) Close() {
	i.d.endRecording(i.recorder)
	i.spool.Close()
}

// A recorder records which keys change while a Snapshot is being taken.
type recorder struct {
	budget *store.Budget

	mu         sync.Mutex // guards the fields below; acquired while a shard of the table is locked
	changes    recordedChanges
	keepValues bool
	failed     bool  // some changes were not recorded
	charged    int64 // bytes added to budget
}

type recordedChanges struct {
	// the latest value of each changed key; nil if it must be read from the tier
	keys   map[string]*cache.Element
	ranges []rangeRemoval
}

// A rangeRemoval removes all keys, or those of a prefix, group or tag, up to a version time.
type rangeRemoval struct {
	op   cache.Op
	name string
	time uint64
}

func (r rangeRemoval) covers(e *cache.Element) bool {
	return e.Stamp.Time <= r.time && store.InRange(r.op, r.name, e.Key, e.Attr)
}

func (d *Database) beginRecording() *recorder {
	r := &recorder{budget: d.table.Budget(), changes: recordedChanges{keys: map[string]*cache.Element{}}}
	d.recording.Lock()
	defer d.recording.Unlock()
	d.recorders.Store(new(append(slices.Clone(*d.recorders.Load()), r)))
	return r
}

func (d *Database) endRecording(r *recorder) {
	d.recording.Lock()
	d.recorders.Store(new(slices.DeleteFunc(slices.Clone(*d.recorders.Load()), func(other *recorder) bool { return other == r })))
	d.recording.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.budget.Add(-r.charged)
	r.charged, r.failed = 0, true
}

// keyWeight is the approximate overhead of a map entry in bytes, excluding the key.
const keyWeight = 64

func (r *recorder) note(op cache.Op, e cache.Element) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed {
		return
	}
	key := strings.Clone(e.Key) // copied, because the key may share its allocation with the value
	if removesMany(op, key) {
		r.changes.ranges = append(r.changes.ranges, rangeRemoval{op, key, e.Stamp.Time})
		return
	}
	if _, known := r.changes.keys[key]; !known {
		r.charged += int64(len(key) + keyWeight)
		r.budget.Add(int64(len(key) + keyWeight))
	}
	r.changes.keys[key] = nil
	if r.keepValues && e.State != cache.Forgotten {
		r.changes.keys[key] = new(e)
	}
}

func (r *recorder) fail() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = true
}

func (r *recorder) beginValues() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keepValues = true
}

func (r *recorder) pending() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.changes.keys)
}

// take returns the changes since its last call. whole is false if some were missed.
func (r *recorder) take() (c recordedChanges, whole bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c, r.changes = r.changes, recordedChanges{keys: map[string]*cache.Element{}}
	return c, !r.failed
}
