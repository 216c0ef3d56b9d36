// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/collection"
)

// This file has the reads that neither count as an access nor return a single value to a client.

// PeekLive returns a live element without recording an access or a miss. It suits callers that have
// already counted their miss.
func (t *Table) PeekLive(now int64, key string) (cache.Element, bool) {
	rec, _ := t.Lookup(key)
	e := rec.Element
	if e.Attr == nil || e.State != cache.Live || e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now) {
		return e, false
	}
	exists := collection.DropExpired(&e, now)
	return e, exists
}

// Matching executes Keys and GetMatching in the named region. The command's pattern is a regular expression that must
// match the whole key (JCS: KeyMatcherPatternImpl).
func (t *Table) Matching(now int64, region string, c *cache.Command) (cache.Reply, error) {
	matches, err := cache.KeyPattern(c.Pattern)
	if err != nil {
		return cache.Reply{}, fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(region), err)
	}
	var rep cache.Reply
	t.Each(func(rec Record) bool {
		switch {
		case !rec.Live(now) || (!cache.IsJavaObjectKey(rec.Key) && !matches(rec.Key)) || collection.Over(&rec.Value, now):
		case c.Op == cache.GetMatching:
			collection.DropExpired(&rec.Element, now)
			rep.Elements = append(rep.Elements, rec.Element)
		default:
			rep.Keys = append(rep.Keys, rec.Key)
		}
		return true
	})
	// Match Java object keys only now, because decoding them is too slow to do under a shard lock.
	unwanted := func(key string) bool { return cache.IsJavaObjectKey(key) && !matches(key) }
	rep.Keys = slices.DeleteFunc(rep.Keys, unwanted)
	rep.Elements = slices.DeleteFunc(rep.Elements, func(e cache.Element) bool { return unwanted(e.Key) })
	slices.Sort(rep.Keys)
	slices.SortFunc(rep.Elements, func(a, b cache.Element) int { return cmp.Compare(a.Key, b.Key) })
	rep.Keys = slices.Compact(rep.Keys) // A pass over the table may yield a key twice.
	rep.Elements = slices.CompactFunc(rep.Elements, func(a, b cache.Element) bool { return a.Key == b.Key })
	rep.Count = len(rep.Keys) + len(rep.Elements)
	return rep, nil
}

// Describe fills k with an element's metadata: its state, stamp, size and TTL.
func Describe(k *cache.Known, now int64, e *cache.Element) {
	k.Stamp = e.Stamp
	switch e.State {
	case cache.Tombstone:
		k.State = cache.KnownTombstone
		return
	case cache.Forgotten:
		k.State = cache.KnownForgotten
		return
	}
	k.State = cache.KnownLive
	k.Bytes, k.Accessed = e.Value.Size(), e.Accessed
	if c, ok := e.Value.Held.(*collection.Collection); ok {
		k.Checksum = c.Checksum()
	}
	a := e.Attr
	k.Eternal = a.Eternal
	if k.Eternal {
		return
	}
	k.MaxLife, k.MaxIdle = max(a.MaxLife, 0), max(a.MaxIdle, 0)
	// The element expires when the first of its two limits is reached.
	ends := []int64{}
	if a.MaxLife > 0 {
		ends = append(ends, e.LifeBegan()+a.MaxLife.Milliseconds())
	}
	if a.MaxIdle > 0 {
		ends = append(ends, e.Accessed+a.MaxIdle.Milliseconds())
	}
	if len(ends) > 0 {
		k.Left = max(time.Duration(slices.Min(ends)-now)*time.Millisecond, 1)
	}
	if a.Expired(e.Stamp.UnixMilli(), e.Accessed, now) {
		k.State, k.Left = cache.KnownExpired, 0
	}
}

// Status returns the limits and sizes of the named region's table. policy is the result of PolicyName.
func (t *Table) Status(region, policy string) cache.RegionStatus {
	st := cache.RegionStatus{Region: region, Policy: policy, MaxObjects: t.maxObjects, Auxiliaries: []string{}}
	if rule := t.ChosenRule(); rule.IsConfigured() {
		st.Policy = rule.Policy.String()
	}
	st.Elements, st.Tombstones, st.Bytes = t.Counts()
	return st
}
