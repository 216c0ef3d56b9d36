// SPDX-License-Identifier: Apache-2.0

package link

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/javakey"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
)

// In a region that uses invalidation, Java nodes send only removals, so the region never stores
// their keys. This file remembers those keys, so that an operator can list them and refer to them
// by name.

const (
	maxRecentBytes = 4 << 20 // per recentKeys queue: enough for over 10,000 Open-Xchange keys
	costRecent     = 128     // bytes of overhead charged per key
	maxSamples     = 256     // regions sampled per connection
	maxSampleBytes = 1 << 10 // size of the largest object key that is kept as a sample
)

type recentKey struct {
	region, key string // for a range removal, key is its cache.FloorKey
	from        netip.Addr
	at          time.Time
}

func (k *recentKey) size() int { return len(k.region) + len(k.key) + costRecent }

// recentKeys is a queue that drops its oldest keys. Its methods may be called by several goroutines.
type recentKeys struct {
	mu    sync.Mutex
	keys  []recentKey
	bytes int
}

func (q *recentKeys) add(k recentKey) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.keys = append(q.keys, k)
	q.bytes += k.size()
	for q.bytes > maxRecentBytes {
		q.bytes -= q.keys[0].size()
		q.keys[0] = recentKey{}
		q.keys = q.keys[1:]
	}
}

func (q *recentKeys) of(region string) []recentKey {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(q.keys), func(k recentKey) bool { return k.region != region })
}

// A Sample shows which kinds of keys a Java node has sent for a region.
type Sample struct {
	Region string
	Text   bool   // a key was a String
	Object string // the latest key that was an object; "" if there was none
	Boxed  string // the latest key that was a boxed primitive
}

// remember records the key of an applied change as a sample and, for a removal, in the list of
// recent removals.
func (in *inboundConn) remember(c *cache.Command) {
	key := c.Key
	if c.Op == cache.RemoveAll || c.Op == cache.RemoveGroup || cache.IsPrefix(key) {
		key = cache.FloorKey(c.Op, key)
	} else {
		in.sample(c.Region, key)
	}
	if c.Op != cache.Put {
		in.l.removed.add(recentKey{c.Region, key, netconn.RemoteIP(in.conn), in.l.c.Now()})
	}
}

func (in *inboundConn) sample(region, key string) {
	if _, name, grouped := cache.SplitGroup(key); grouped {
		key = name
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	s, known := in.samples[region]
	s.Region = region
	switch kind, _, typed := cache.SplitJavaKey(key); {
	case !typed:
		s.Text = true
	case kind != javakey.Kind:
		s.Boxed = key
	case len(key) <= maxSampleBytes:
		s.Object = key
	}
	if known || len(in.samples) < maxSamples {
		in.samples[region] = s
	}
}

// Samples returns a Sample for each region of each open connection.
func (l *Links) Samples() (all []Sample) {
	for _, in := range l.inboundConns() {
		in.mu.Lock()
		all = slices.AppendSeq(all, maps.Values(in.samples))
		in.mu.Unlock()
	}
	return all
}

// needsName reports whether a key differs from the text that listings show for it. That is the case
// for group members and for keys that are not Strings.
func needsName(key string) bool {
	_, _, grouped := cache.SplitGroup(key)
	return grouped || jcs.IsTyped(key)
}

func (l *Links) rememberListed(region string, h *cache.JavaHeld) {
	add := func(key string) {
		if needsName(key) {
			l.listed.add(recentKey{region: region, key: key})
		}
	}
	for _, key := range h.Keys {
		add(key)
	}
	for i := range h.Elements {
		add(h.Elements[i].Key)
	}
}

// Recent returns the keys of a region that Java nodes have recently removed or listed. Strings
// outside groups are left out.
func (l *Links) Recent(region string) (keys []string) {
	for _, k := range slices.Concat(l.removed.of(region), l.listed.of(region)) {
		if needsName(k.key) {
			keys = append(keys, k.key)
		}
	}
	return keys
}

// Removals returns the latest removals that Java nodes have sent for a region, the oldest first. A range removal
// is always included, since it may cover a key that matches.
func (l *Links) Removals(region string, matches func(key string) bool) (list []cache.JavaRemoval) {
	for _, k := range l.removed.of(region) {
		if _, _, isRange := cache.SplitFloor(k.key); isRange || matches(k.key) {
			list = append(list, cache.JavaRemoval{KeyName: cache.NameKey(k.key), From: k.from.String(), At: k.at})
		}
	}
	return list
}
