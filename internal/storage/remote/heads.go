// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"slices"

	"github.com/valkey-io/valkey-go"

	"lateral/cache"
)

// The reads of many keys of a backing tier. Like Fetch, they look into the queue first.

// A Head is the live version of a key without its value.
type Head struct {
	cache.Element
	Size int // of the value as it is stored; 0 unless it was asked for

	field string // "" if the version is in the queue, and then it has its value
}

// Heads returns those of some keys that are live.
func (t *Tier) Heads(ctx context.Context, keys []string, sized bool) ([]Head, error) {
	if err := t.learnFloorsInTime(ctx); err != nil {
		return nil, err
	}
	heads := make([]Head, 0, len(keys))
	var asked []string
	for _, key := range keys {
		if e, queued := t.waiting(key); queued {
			heads = append(heads, Head{Element: e, Size: e.Value.Size()})
		} else {
			asked = append(asked, key)
		}
	}
	stored, err := t.fieldsOf(ctx, asked)
	if err != nil {
		return nil, err
	}
	for i, fields := range stored {
		field, e, _ := newest(fields)
		e.Key = asked[i]
		heads = append(heads, Head{Element: e, field: field})
	}
	heads = slices.DeleteFunc(heads, func(h Head) bool { return !t.lives(&h.Element) })
	if !sized {
		return heads, nil
	}
	return heads, t.measure(ctx, heads)
}

func (t *Tier) learnFloorsInTime(ctx context.Context) error {
	t.s.awaitTried(ctx)
	ctx, cancel := t.s.within(ctx, t.s.c.Timeout)
	defer cancel()
	return t.learnFloors(ctx)
}

func (t *Tier) lives(e *cache.Element) bool {
	if e.Attr == nil || e.State != cache.Live || t.over(e, t.s.c.Now().UnixMilli()) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.voidLocked(e)
}

// measure leaves the size 0 where a version has been replaced meanwhile.
func (t *Tier) measure(ctx context.Context, heads []Head) error {
	request := func(cl valkey.Client, h *Head) valkey.Completed {
		return cl.B().Hstrlen().Key(t.key(h.Key)).Field(h.field).Build()
	}
	return t.askAbout(ctx, heads, request, func(h *Head, reply *valkey.ValkeyResult) error {
		size, err := reply.AsInt64()
		h.Size = int(size)
		return err
	})
}

// askAbout sends one request for each head that is on the server.
func (t *Tier) askAbout(ctx context.Context, heads []Head, request func(valkey.Client, *Head) valkey.Completed,
	take func(*Head, *valkey.ValkeyResult) error) error {
	ctx, cancel := t.s.within(ctx, t.s.c.Silent)
	defer cancel()
	cl, err := t.s.data()
	if err != nil {
		return err
	}
	var asked []*Head
	var requests []valkey.Completed
	for i := range heads {
		if h := &heads[i]; h.field != "" {
			asked, requests = append(asked, h), append(requests, request(cl, h))
		}
	}
	replies := cl.DoMulti(ctx, requests...)
	for i := range replies {
		if err := take(asked[i], &replies[i]); err != nil {
			return t.s.failed(err)
		}
	}
	return nil
}

// Load passes on the live elements of some keys, in parts of a bounded size.
func (t *Tier) Load(ctx context.Context, keys []string, part func([]cache.Element) error) error {
	heads, err := t.Heads(ctx, keys, true)
	for len(heads) > 0 && err == nil {
		n, size := 0, 0
		for ; n < len(heads) && size < chunkBytes; n++ {
			size += heads[n].Size
		}
		var elements []cache.Element
		elements, err = t.valuesOf(ctx, heads[:n])
		if err == nil {
			err = part(elements)
		}
		clear(heads[:n])
		heads = heads[n:]
	}
	return err
}

// valuesOf reads the newest versions, which may be later than the heads.
func (t *Tier) valuesOf(ctx context.Context, heads []Head) (live []cache.Element, err error) {
	request := func(cl valkey.Client, h *Head) valkey.Completed { return cl.B().Hgetall().Key(t.key(h.Key)).Build() }
	err = t.askAbout(ctx, heads, request, func(h *Head, reply *valkey.ValkeyResult) error {
		hash, err := reply.AsStrMap()
		h.Element = t.resolve(versionsOf(h.Key, hash))
		return err
	})
	for i := range heads {
		if e := &heads[i].Element; t.lives(e) {
			live = append(live, *e)
		}
	}
	return live, err
}
