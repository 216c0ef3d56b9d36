// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"context"
	"fmt"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
	"lateral/internal/transfer/rdb/export"
)

// Regions returns the names of this host's databases.
func (c *Set) Regions() (names []string) {
	for _, m := range c.Databases() {
		names = append(names, m.Keys.Name)
	}
	return names
}

// Snapshot freezes the content of a database for comparison with other replicas, and calls
// atSnapshot at that moment. The returned function computes the checksum, and must be called once.
// It is nil if this replica may legitimately differ from the others.
func (c *Set) Snapshot(region string, now int64, atSnapshot func()) (sum func(pause func()) replication.Sum) {
	m := c.Database(region)
	if m == nil || !m.HoldsOnlyTheLog() {
		return nil
	}
	sink := &sumSink{now: now, sum: replication.Sum{Known: true}}
	snapshot := m.Keys.Table.NewSnapshot(sink, false)
	snapshot.Take(atSnapshot)
	return func(pause func()) replication.Sum {
		snapshot.CopyPausing(pause) // its sink does not fail
		return sink.sum
	}
}

// A sumSink is a store.Sink that computes the checksum of a snapshot.
type sumSink struct {
	now int64
	sum replication.Sum
}

func (s *sumSink) Add(e *cache.Element) {
	// A value that only this host has may cover a replicated value of the same key, so the checksum
	// is meaningless.
	if !e.Attr.Lateral {
		s.sum.Known = false
	}
	// Skip keys with an idle timeout, because hosts learn of each other's reads with a delay.
	idles := !e.Attr.Eternal && e.Attr.MaxIdle > 0
	if idles || e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, s.now) {
		return
	}
	hash, exists := export.Checksum(*e, s.now)
	if exists {
		s.sum.Keys++
		s.sum.Hash += hash
	}
}

func (*sumSink) Flush() error { return nil }

// CompareContent compares checksums of a database across hosts, and updates the verdict v. It is
// called after the keys' versions were found to be equal.
func (c *Set) CompareContent(ctx context.Context, v *cache.RegionVerdict) {
	result, err := c.Replicator.Comparisons.Compare(ctx, v.Region)
	switch {
	case err != nil:
		v.Verdict, v.Why = cache.Unknown, append(v.Why, "the content could not be compared: "+err.Error())
	case len(result.Differing) > 0:
		v.Verdict = cache.Different
		v.Why = append(v.Why, fmt.Sprintf("the content on %s differs from that on %s, and is being replaced; verify again when all hosts are in sync",
			strings.Join(result.Differing, ", "), strings.Join(result.Equal, ", ")))
	case max(len(result.Equal), 1) < c.dataHosts():
		v.Why = append(v.Why, fmt.Sprintf("the content was compared on %d of %d hosts, and only versions on the others", len(result.Equal), c.dataHosts()))
	}
}

// dataHosts counts the listed hosts that are not witnesses.
func (c *Set) dataHosts() (n int) {
	for _, h := range c.Replicator.View().Hosts {
		if !h.Witness {
			n++
		}
	}
	return n
}
