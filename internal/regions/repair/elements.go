// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"errors"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/mesh"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
)

// sendElements sends the current state of the given keys, and skips evicted ones. It first turns an
// expired element into a tombstone where the region needs one, because the peer may hold the same
// version with a longer TTL.
func (s *syncer) sendElements(r mesh.Region, keys []string) error {
	now := s.rp.c.Now().UnixMilli()
	p := valuecodec.AppendText(nil, r.Name())
	empty, n := len(p), uint64(0)
	flush := func() error {
		s.rp.addTraffic(r.Name(), Traffic{ElementsOut: n, BytesOut: uint64(mesh.HeaderSize + len(p))})
		n = 0
		return s.send(frameElements, p)
	}
	for _, k := range keys {
		e, shared := r.Shared(k)
		if x, ok := r.(expirer); ok && shared && e.State == cache.Live && e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now) {
			x.Expire(now, k)
			e, shared = r.Shared(k)
		}
		// Choose the record for the key. Tombstones and range tombstones (cache.Floor) are sent as
		// removals.
		c := cache.Change{Op: cache.Put, Element: e}
		switch {
		case !shared || e.State == cache.Forgotten:
			continue
		case collection.IsOversized(&e.Value):
			s.l.warnOversized(r.Name(), k)
			continue
		case e.State == cache.Floor:
			c = rangeRemoval(e)
		case e.State == cache.Tombstone:
			c.Op = cache.Remove
			if ranges, ok := r.(rangeRemover); ok {
				for _, f := range ranges.Covering(k, e.Attr.Tags, e.Stamp) {
					above := rangeRemoval(f)
					p = changelog.Append(p, &above, 0, 0)
					n++
				}
			}
		case e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now):
			continue
		}
		// Split a large collection into several records, and start a new frame whenever the current
		// one is full.
		for part := range collection.Parts(c.Element.Value) {
			c.Element.Value = part
			if len(p) > empty && len(p)+len(c.Element.Key)+part.Size() > mesh.BatchFrameSize {
				if err := flush(); err != nil {
					return err
				}
				p = valuecodec.AppendText(nil, r.Name())
			}
			p = mesh.AppendRecord(p, &c)
			n++
		}
	}
	if len(p) == empty {
		return nil
	}
	return flush()
}

func (l *link) warnOversized(region, key string) {
	l.oversized.Do(func() {
		l.rp.c.Logger.Warn("a peer has another mode, and is not sent keys of more than 64 MiB",
			"peer", l.Link.Name(), "region", region, "key", key)
	})
}

// expirer is a region that leaves a tombstone for an expired element where one is needed
// (region.Expire).
type expirer interface{ Expire(now int64, key string) }

// rangeRemover is a region with range tombstones. A tombstone of a single key must not be sent
// without the range tombstones that cover it (region.Covering).
type rangeRemover interface {
	Covering(key, tags string, s cache.Stamp) []cache.Element
}

// rangeRemoval converts a stored range tombstone into the change that removes its range.
func rangeRemoval(e cache.Element) cache.Change {
	op, name, _ := cache.SplitFloor(e.Key)
	e.Key = name
	return cache.Change{Op: op, Element: e}
}

// receiveElements merges a frame of elements into their region. It runs in the link's read loop, so
// incoming elements never pile up in a queue.
func (l *link) receiveElements(s *mesh.Payload) error {
	size := mesh.HeaderSize + len(s.Rest)
	name := s.TextUpTo(cache.MaxRegion)
	if err := s.Err(); err != nil {
		return err
	}
	l.rp.traffic.syncBytesIn.Add(int64(size))
	l.rp.traffic.elementBytesIn.Add(int64(size))
	l.elementsArrived.Store(time.Now().UnixNano())
	r, ok := l.region(name)
	if !ok {
		return nil
	}
	now, n := l.rp.c.Now().UnixMilli(), uint64(0)
	// Count the merge, so that concurrent syncs can tell that it may have changed elements under
	// them.
	l.rp.merges.begun.Add(1)
	defer l.rp.merges.finished.Add(1)
	denier := l.denierFor(r)
	defer denier.send()
	defer func() {
		l.rp.addTraffic(name, Traffic{ElementsIn: n, BytesIn: uint64(size)})
		l.rp.bootstraps.progress(l, name, 0, n)
	}()
	for rest := s.Rest; rest != ""; {
		c, _, more, err := changelog.Decode(rest, 0, r.Attributes())
		if err != nil {
			return errors.Join(mesh.ErrProtocol, err)
		}
		// Accepting a version from the future would advance this node's clock, so VersionAhead may
		// close the link. Skip the check for versions more than MaxAhead ahead. The region
		// rejects them anyway, and they must not keep the link down until their time comes.
		if e := &c.Element; max(e.Stamp.UnixMilli(), e.LifeBegan())-now <= cache.MaxAhead.Milliseconds() {
			if err := l.Link.VersionAhead(e, now); err != nil {
				return err
			}
		}
		rest = more
		n++
		kept := denier.filter(now, &c)
		if !kept {
			continue
		}
		if err := l.Link.ApplySynced(now, r, &c); err != nil {
			return err
		}
	}
	return nil
}
