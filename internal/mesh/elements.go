// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"lateral/cache"
	"lateral/internal/changelog"
	"lateral/internal/store/collection"
	"lateral/internal/valuecodec"
)

// sendElements sends the current state of elements. Evicted ones are skipped. An expired one
// is removed first: the peer may have the same version with a longer TTL, and must then get
// the tombstone.
func (s *syncer) sendElements(r Region, keys []string) error {
	now := s.l.m.c.Now().UnixMilli()
	p := valuecodec.AppendText(nil, r.Name())
	empty, n := len(p), uint64(0)
	flush := func() error {
		s.l.m.moved(r.Name(), Traffic{ElementsOut: n, BytesOut: uint64(HeaderSize + len(p))})
		n = 0
		return s.send(frameElements, p)
	}
	for _, k := range keys {
		e, shared := r.Shared(k)
		if x, ok := r.(expirer); ok && shared && e.State == cache.Live && e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now) {
			x.Expire(now, k)
			e, shared = r.Shared(k)
		}
		c := cache.Change{Op: cache.Put, Element: e}
		switch {
		case !shared || e.State == cache.Forgotten:
			continue
		case e.State == cache.Floor:
			c = floorChange(e)
		case e.State == cache.Tombstone:
			c.Op = cache.Remove
			if fl, ok := r.(floored); ok {
				for _, f := range fl.Covering(k, e.Attr.Tags, e.Stamp) {
					above := floorChange(f)
					p = changelog.Append(p, &above, 0, 0)
					n++
				}
			}
		case e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now):
			continue
		}
		for part := range collection.Parts(c.Element.Value) {
			c.Element.Value = part
			if len(p) > empty && len(p)+len(c.Element.Key)+part.Size() > syncFrameSize {
				if err := flush(); err != nil {
					return err
				}
				p = valuecodec.AppendText(nil, r.Name())
			}
			p = s.l.AppendRecord(p, &c)
			n++
		}
	}
	if len(p) == empty {
		return nil
	}
	return flush()
}

// expirer is a region that leaves a tombstone for an expired element where one is needed
// (region.Expire).
type expirer interface{ Expire(now int64, key string) }

// floored is a region with range tombstones. A tombstone of a single key must not be sent
// without the range tombstones that cover it (region.Covering).
type floored interface {
	Covering(key, tags string, s cache.Stamp) []cache.Element
}

func floorChange(e cache.Element) cache.Change {
	op, name, _ := cache.SplitFloor(e.Key)
	e.Key = name
	return cache.Change{Op: op, Element: e}
}
