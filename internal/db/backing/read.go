// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"errors"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/storage/store"
)

// Fetch reads a key that is not in memory. Only the primary may call it, because only the primary
// tracks the writes that Valkey does not have yet.
func (d *Database) Fetch(ctx context.Context, key string) (cache.Element, bool, error) {
	if e, found, known := d.pins.Pinned(key); known {
		return e, found, nil
	}
	e, state, _, err := d.Look(ctx, key)
	if err != nil {
		return cache.Element{}, false, err
	}
	d.counts.noteRead(state)
	if state != cache.KnownLive {
		return cache.Element{}, false, nil
	}
	d.db.LogWholeUpTo(e.Stamp.Time)
	w := d.tier.currentWriter()
	// Valkey's version is newer than the last checkpoint, so the hosts would take it for a change
	// that Valkey lacks, and never evict it. Request a new checkpoint.
	if w != nil && d.table.TierPosition().Lacks(key, e.Stamp.Time) {
		w.logPosition(d)
	}
	// Throttle reads while the write queue is crowded. Caching this key may evict another key,
	// which may then have to be written to Valkey too (see Evicting).
	if w != nil && w.writesBack(d, &e) && w.crowded() {
		ctx, cancel := context.WithTimeout(ctx, checkpointEvery)
		defer cancel()
		w.await(ctx, 0)
	}
	if w != nil && hasIdleTimeout(&e) && w.isBehind() {
		return cache.Element{}, false, errBehind
	}
	return e, true, nil
}

// Look returns the newest version of a key, even if it is expired or removed. unwritten means that
// Valkey may not have that version yet.
func (d *Database) Look(ctx context.Context, key string) (e cache.Element, state cache.KnownState, unwritten bool, err error) {
	orphans := d.orphans.of(key)
	e, unwritten = d.tier.currentWriter().lookUp(d.nameOf(key))
	if unwritten {
		return e, d.stateOf(&e), true, nil
	}
	if err := d.readFloors(ctx, false); err != nil {
		return e, "", false, err
	}
	stored, err := d.read(ctx, key)
	e = asStored(applyOrphans(stored[0], orphans))
	return e, d.stateOf(&e), false, err
}

func (d *Database) stateOf(e *cache.Element) cache.KnownState {
	switch {
	case e.Stamp.IsZero():
		return cache.KnownAbsent
	case e.State != cache.Live || d.floors.get().Covers(e):
		return cache.KnownTombstone
	case e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, d.tier.c.Now()):
		return cache.KnownExpired
	}
	return cache.KnownLive
}

// Heads returns the metadata of the newest version of each key, and omits keys that are not live.
// If sized is true, it also fetches the sizes of the values.
func (d *Database) Heads(ctx context.Context, keys []string, sized bool) ([]Head, error) {
	if err := d.readFloors(ctx, false); err != nil {
		return nil, err
	}
	heads, l := make([]Head, 0, len(keys)), d.tier.link.Load()
	// Take unwritten versions from the writer, and ask Valkey for the other keys.
	var asked []string
	for _, key := range keys {
		if e, unwritten := d.tier.currentWriter().lookUp(d.nameOf(key)); unwritten {
			heads = append(heads, Head{Element: e, Size: e.Value.Size()})
		} else if d.orphans.of(key) != nil { // Valkey's version may be outdated or missing.
			e, _, _, err := d.Look(ctx, key)
			if err != nil {
				return nil, err
			}
			e.Key = key
			heads = append(heads, Head{Element: e, Size: e.Value.Size()})
		} else {
			asked = append(asked, key)
		}
	}
	replies := d.askEach(ctx, "HKEYS", asked)
	for i, key := range asked {
		top, _ := l.newest(replies[i].Strings())
		top.Key = key
		heads = append(heads, top)
	}
	heads = slices.DeleteFunc(heads, func(h Head) bool { return d.stateOf(&h.Element) != cache.KnownLive })
	if err := masters.FirstError(replies); err != nil || !sized {
		return heads, err
	}
	var commands []masters.Command
	for _, h := range heads {
		if h.field != "" {
			commands = append(commands, masters.Command{"HSTRLEN", d.nameOf(h.Key), h.field})
		}
	}
	replies = l.Do(ctx, commands...)
	// The heads from Valkey are at the end of the list, in the order of the replies.
	for i := range replies {
		size, _ := replies[i].AsInt64() // 0 if the version has been replaced meanwhile
		heads[len(heads)-len(replies)+i].Size = int(size)
	}
	return heads, masters.FirstError(replies)
}

// Load reads the live elements of the keys, and passes them to the callback in chunks of about 1
// MiB.
func (d *Database) Load(ctx context.Context, keys []string, part func([]cache.Element) error) error {
	const partBytes = 1 << 20
	heads, err := d.Heads(ctx, keys, true)
	for len(heads) > 0 && err == nil {
		var unwritten, stored []cache.Element
		var asked []string
		for size := 0; len(heads) > 0 && size < partBytes; heads = heads[1:] {
			size += heads[0].Size
			if heads[0].field == "" {
				unwritten = append(unwritten, heads[0].Element)
			} else {
				asked = append(asked, heads[0].Key)
			}
		}
		stored, err = d.read(ctx, asked...)
		if err == nil {
			err = part(slices.DeleteFunc(append(stored, unwritten...), func(e cache.Element) bool { return d.stateOf(&e) != cache.KnownLive }))
		}
	}
	return err
}

// unwrittenKeys returns the keys that Valkey may not have yet, sorted. On a replica the result is
// empty.
func (d *Database) unwrittenKeys(ctx context.Context) (keys []string, err error) {
	w, err := d.awaitWriter(ctx)
	w.each(d, func(c *keyChange) {
		if c.element.Key != "" {
			keys = append(keys, c.element.Key)
		}
	})
	slices.Sort(keys)
	return keys, err
}

// Walk passes the keys of the database to the callback, one page at a time. Each key that exists
// throughout the walk is passed once. Removed keys may be included.
func (d *Database) Walk(ctx context.Context, page func(keys []string) error) error {
	unwritten, err := d.unwrittenKeys(ctx)
	if err == nil {
		err = page(slices.Clone(unwritten))
	}
	if err != nil {
		return err
	}
	return d.tier.Client().Walk(ctx, d.nameOf("")+":", func(keys []string) error {
		return page(slices.DeleteFunc(keys, func(key string) bool {
			_, listed := slices.BinarySearch(unwritten, key)
			return listed
		}))
	})
}

// Scan returns about n live keys, and the next cursor; see masters.Client.Scan.
func (d *Database) Scan(ctx context.Context, cursor uint64, n int) (keys []string, next uint64, err error) {
	if cursor == 0 {
		keys, err = d.unwrittenKeys(ctx)
	}
	if err != nil {
		return nil, 0, err
	}
	var page []string
	err = d.retryListing(ctx, func() (err error) {
		page, next, err = d.tier.Client().Scan(ctx, d.nameOf("")+":", cursor, n)
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	heads, err := d.Heads(ctx, append(keys, page...), false)
	if err != nil {
		return nil, 0, err
	}
	keys = keys[:0]
	for i := range heads {
		keys = append(keys, heads[i].Key)
	}
	return keys, next, nil
}

// Count returns how many live keys match. It lists every key of the database in the tier.
func (d *Database) Count(ctx context.Context, match func(key string) bool) (n int, err error) {
	err = d.retryListing(ctx, func() error {
		n = 0
		return d.eachHead(ctx, false, func(h *Head) {
			if match(h.Key) {
				n++
			}
		})
	})
	return n, err
}

// retryListing runs a listing, and repeats it if it failed while the set of masters changed, which
// closes the connections to a former master. It also retries after any other broken connection, for
// at most Config.Timeout. Each attempt starts from the beginning, because a master that has
// restarted no longer knows its cursors.
func (d *Database) retryListing(ctx context.Context, list func() error) error {
	for began := time.Now(); ; sleep.For(ctx, masters.RetryDelay(began)) {
		client := d.tier.Client()
		before := client.Layout()
		err := list()
		replaced := !slices.Equal(before.Masters, d.tier.Client().Layout().Masters)
		overdue := time.Since(began) >= client.Timeout || client.Failure().Exceeds(client.Timeout)
		mayRecover := errors.Is(err, masters.ErrDown) && !overdue && !client.IsClosed() // turning the tier off closes it
		if err == nil || ctx.Err() != nil || !(replaced || mayRecover) {
			return err
		}
	}
}

// Size returns about how many keys the tier has, and how much memory they would take.
func (d *Database) Size(ctx context.Context) (keys int, memory int64, err error) {
	err = d.eachHead(ctx, true, func(h *Head) {
		keys++
		memory += store.EntryWeight(h.Key, &cache.Value{}, store.IsVolatile(h.Attr)) + int64(h.Size)
	})
	return keys, memory, err
}

// eachHead calls visit with the metadata of each live key. It may miss keys while Valkey is moving
// slots.
func (d *Database) eachHead(ctx context.Context, sized bool, visit func(*Head)) error {
	err := d.Walk(ctx, func(keys []string) error {
		heads, err := d.Heads(ctx, keys, sized)
		for i := range heads {
			visit(&heads[i])
		}
		return err
	})
	if errors.Is(err, masters.ErrMoved) {
		return nil
	}
	return err
}
