// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/storage/collection"
)

var errModeReturned = errors.New("a node with another mode has joined")

// importFrom imports the elements of tempReplica into the Raft group.
func (x *Region) importFrom(ctx context.Context, tempReplica *TempReplica) error {
	var keys []string
	tempReplica.Replica.Each(func(e cache.Element) bool {
		if e.State == cache.Live {
			keys = append(keys, e.Key)
		}
		return true
	})
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := x.state.Import(ctx, func(yield func(cache.Element) bool) {
		for _, key := range keys {
			now := x.process.Now()
			e, ok := tempReplica.Region.Peek(now, key)
			if ok && !yield(convertForTransfer(e, now, x.state.Local().Now())) {
				return
			}
		}
		if len(x.Endpoint.Mesh.Holders(x.name).Inexact) > 0 {
			cancel(errModeReturned) // cancels the import before its last part is sent
		}
	})
	if errors.Is(context.Cause(ctx), errModeReturned) || x.state.InUse() {
		// Neither case is a failure. If a node with another mode has joined, the import restarts
		// when it has left. If the region is in use, an import has already finished.
		return nil
	}
	return err
}

// exportExact is called when the node stops. For each exact region whose other members have all
// switched to Mode=replicate, it copies the contents into a TempReplica, which is then handed over
// like any other replica.
func (s *Set) exportExact() error {
	var errs []error
	for _, x := range s.List {
		if !x.Change.active.Load() {
			continue
		}
		if h := x.Endpoint.Mesh.Holders(x.name); h.Replica && !h.Copy {
			errs = append(errs, x.export())
		}
	}
	return errors.Join(errs...)
}

// export stops serving the region, and copies its contents into a new TempReplica.
func (x *Region) export() error {
	x.Change.mu.Lock()
	defer x.Change.mu.Unlock()
	x.Change.exporting.Store(true)
	x.checkMode()
	// Wait for commands in flight by sending a read through the Raft log behind them. Without a
	// majority the read fails, and so do those commands.
	x.state.Do(x.process.Life, &cache.Command{Op: cache.Touch, Key: "export"})
	tempReplica := x.newTempReplica()
	if tempReplica == nil {
		return fmt.Errorf("%w: exact region %s", cache.ErrNotReplicated, x.name)
	}
	var failed error
	tx := x.state.Local()
	keys, _ := tx.Scan(0, tx.Len())
	for _, key := range keys {
		if e, ok := tx.Get(key); ok {
			failed = cmp.Or(failed, tempReplica.putAsNewWrite(x.process.Now(), convertForTransfer(e, tx.Now(), x.process.Now())))
		}
	}
	x.Change.TempReplica.Store(tempReplica)
	x.Endpoint.Mesh.RegionsChanged()
	x.process.Log.Info("handing an exact region over to nodes with Mode=replicate", "region", x.name, "elements", tempReplica.Region.Len())
	if failed != nil {
		return fmt.Errorf("%w: exact region %s: %w", cache.ErrNotReplicated, x.name, failed)
	}
	return nil
}

// putAsNewWrite stores an element from another region as a new write by this node.
func (m *TempReplica) putAsNewWrite(now int64, e cache.Element) error {
	if e.Value.Form == cache.FormCollection {
		whole, err := collection.Of(e.Value, e.Stamp)
		if err != nil {
			return fmt.Errorf("key %.100q: %w", e.Key, err)
		}
		e.Value = whole.Copy().Value()
	}
	_, err := m.Replica.Apply(now, cache.Command{Op: cache.Put, Key: e.Key, Value: e.Value, Attr: e.Attr})
	if err != nil {
		return fmt.Errorf("key %.100q: %w", e.Key, err)
	}
	return nil
}

// convertForTransfer prepares e to be written to a region that has a different clock. The result
// has the TTL that remains at now, and its hash fields carry no versions. destNow is the current
// time on the destination's clock, or 0 if that clock has not started.
func convertForTransfer(e cache.Element, now, destNow int64) cache.Element {
	if c, ok := e.Value.Held.(*collection.Collection); ok && c.HasTTLs() && destNow != 0 {
		e.Value = c.Postponed(destNow - now).Value()
	}
	attr := *e.Attr
	if !attr.Eternal && attr.MaxLife > 0 {
		attr.MaxLife = max(attr.MaxLife-time.Duration(now-e.LifeBegan())*time.Millisecond, time.Millisecond)
	}
	attr.LifeFrom, attr.Written = 0, cache.Stamp{}
	attr.Lateral = true
	e.Attr = &attr
	if e.Value.Form != cache.FormHash {
		return e
	}
	h, err := fields.Decode(e.Value.Bytes, e.Stamp)
	if err == nil { // a hash that cannot be decoded is copied unchanged
		h.Renew()
		e.Value = h.Value()
	}
	return e
}
