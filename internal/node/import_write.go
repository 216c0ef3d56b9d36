// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/bulk"
	"lateral/internal/coherence"
	"lateral/internal/order"
	"lateral/internal/region"
	"lateral/internal/store"
)

// An importWriter is the node as an import uses it. All regions that it is given exist.
type importWriter struct{ n *Node }

// Bulk returns the node for an import.
func (n *Node) Bulk() bulk.Node { return importWriter{n} }

func (w importWriter) Holds() *bulk.Holds { return w.n.holds }

func (w importWriter) Marked(name string) bool {
	return w.isOrdered(name) && w.n.regions.lookup(name).Marked()
}

func (w importWriter) CheckWritable(name string) error {
	r := w.n.regions.lookup(name)
	if why := r.unwritable(); why != "" {
		return fmt.Errorf("region %s takes no writes: %s", name, why)
	}
	if settings, _ := w.n.ccf.Region(name); settings.Witness {
		return fmt.Errorf("this node is a witness of region %s; import on another", name)
	}
	return r.check(cache.Command{Op: cache.RemoveAll})
}

func (w importWriter) Measure(p *bulk.Put) (size, replaced bulk.Size, err error) {
	r, now := w.n.regions.lookup(p.Region), w.n.now()
	if err := r.check(cache.Command{Op: cache.Put, Key: p.Key, Value: p.Value}); err != nil {
		return size, replaced, err
	}
	value := store.Stored(p.Value, now)
	volatile := p.Expires != 0 || store.IsVolatile(r.Attributes())
	size, err = r.sizeOf(p.Key, value, volatile, volatile)
	if old, found := r.Peek(now, p.Key); found {
		replaced, _ = r.sizeOf(p.Key, old.Value, store.IsVolatile(old.Attr), false) // the least that it may take
	}
	return size, replaced, err
}

func (w importWriter) isOrdered(name string) bool {
	return w.n.regions.lookup(name).Mode() == coherence.Ordered
}

func (w importWriter) do(ctx context.Context, name string, c cache.Command) (cache.Reply, error) {
	r := w.n.regions.lookup(name)
	c.Region, c.Acks = name, cache.NoAcks
	return r.DoLoaded(order.WithEntered(ctx), &c)
}

// startGroup calls write. If that is for ordered regions, this node becomes their primary, and the writes are one
// group. The channel receives the outcome when they are committed.
func (w importWriter) startGroup(ctx context.Context, ordered bool, write func() error) <-chan error {
	outcome := make(chan error, 1)
	if !ordered {
		outcome <- write()
		return outcome
	}
	w.n.Order().WriteGroup(ctx, write, func(err error) { outcome <- err })
	return outcome
}

// doEach carries out a command in those of some regions that are ordered, or in the others.
func (w importWriter) doEach(ctx context.Context, names []string, ordered bool, c cache.Command) error {
	for _, name := range names {
		if w.isOrdered(name) != ordered {
			continue
		}
		if _, err := w.do(ctx, name, c); err != nil {
			return fmt.Errorf("region %s: %w", name, err)
		}
	}
	return nil
}

func (w importWriter) Begin(ctx context.Context, cleared, marked []string) error {
	removeAll := cache.Command{Op: cache.RemoveAll}
	mark := cache.Command{Op: cache.Put, Key: region.ImportMarker, Attr: &cache.DefaultAttributes}
	err := <-w.startGroup(ctx, slices.ContainsFunc(slices.Concat(cleared, marked), w.isOrdered), func() error {
		return errors.Join(w.doEach(ctx, cleared, true, removeAll), w.doEach(ctx, marked, true, mark))
	})
	if err != nil {
		return err
	}
	return w.doEach(ctx, cleared, false, removeAll)
}

func (w importWriter) Unmark(ctx context.Context, names []string) error {
	marked := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !w.Marked(name) })
	return <-w.startGroup(ctx, len(marked) > 0, func() error {
		return w.doEach(ctx, marked, true, cache.Command{Op: cache.Remove, Key: region.ImportMarker})
	})
}

// How long an import waits for a slow peer or disk: after some writes, and after all.
const importPace, importSettle = time.Second, time.Minute

func (w importWriter) Write(ctx context.Context, puts []bulk.Put) <-chan error {
	r := w.n.regions.lookup(puts[0].Region)
	ordered := w.isOrdered(r.Name())
	outcome := w.startGroup(ctx, ordered, func() error {
		defer r.Tell()
		for i := range puts {
			w.n.limiter.budget.Admit() // it evicts; a lack of room shows in the reports
			if _, err := w.do(ctx, r.Name(), w.commandOf(r, &puts[i])); err != nil {
				return fmt.Errorf("region %s, key %.100q: %w", r.Name(), puts[i].Key, err)
			}
		}
		return nil
	})
	r.pace(ctx)
	return outcome
}

func (w importWriter) commandOf(r *Region, p *bulk.Put) cache.Command {
	const longest = math.MaxInt64 / int64(time.Millisecond)
	c := cache.Command{Op: cache.Put, Key: p.Key, Value: p.Value, More: true}
	if p.Expires != 0 {
		c.Now = w.n.now()
		c.Attr = new(*r.Attributes())
		c.Attr.Eternal, c.Attr.MaxIdle = false, -1
		c.Attr.MaxLife = time.Duration(min(max(p.Expires-c.Now, 1), longest)) * time.Millisecond
	}
	return c
}

func (w importWriter) Settle(ctx context.Context, names []string) (map[string]uint64, error) {
	versions := map[string]uint64{}
	patient, cancel := context.WithTimeout(ctx, importSettle)
	defer cancel()
	for _, name := range names {
		version, err := w.n.regions.lookup(name).settleImport(patient)
		if err != nil {
			return nil, fmt.Errorf("region %s: %w", name, err)
		}
		versions[name] = version
	}
	return versions, nil
}
