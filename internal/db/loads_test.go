// SPDX-License-Identifier: Apache-2.0

package db_test

import (
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/storage/loads"
)

// A loaded value is cached only if its key has not changed since the load began, and is in neither the log nor
// the files.
func TestFillLosesAgainstEveryChange(t *testing.T) {
	for _, meanwhile := range []cache.Command{{Op: cache.Get}, {Op: cache.Put, Key: "a:k", Value: text("put")}, {Op: cache.Remove, Key: "a:k"},
		{Op: cache.Remove, Key: "a:"}, {Op: cache.RemoveAll}} {
		primary := newHost(t, setup{})
		replica := primary.newCopy()
		tickets := []loads.Ticket{primary.dbs[0].Ticket("a:k"), replica.dbs[0].Ticket("a:k")}
		want := "loaded"
		if meanwhile.Op != cache.Get {
			primary.dbs[0].do(meanwhile)
			want = meanwhile.Value.Bytes
		}
		primary.must(replica.follow(primary.log))
		for i, h := range []*host{primary, replica} {
			recorded := len(h.log) + len(h.files)
			h.must(h.dbs[0].Fill(h.now, "a:k", text("loaded"), 0, tickets[i]))
			if got := h.dbs[0].text("a:k"); got != want || len(h.log)+len(h.files) != recorded {
				t.Errorf("after %s %q, host %d has %q and %d new records, want %q and none", meanwhile.Op, meanwhile.Key, i, got, len(h.log)+len(h.files)-recorded, want)
			}
		}
	}
}

// A removal from the primary drops a loaded value, even if the replica's clock has given that value a later stamp.
func TestRemovalOfManyDropsALoadedValue(t *testing.T) {
	for _, removal := range []cache.Command{{Op: cache.Remove, Key: "a:"}, {Op: cache.RemoveAll}} {
		primary := newHost(t, setup{})
		replica := primary.newCopy()
		d := replica.dbs[0]
		replica.now += 100
		replica.must(d.Fill(replica.now, "a:k", text("loaded"), 0, d.Ticket("a:k")))
		primary.dbs[0].do(removal)
		replica.must(replica.follow(primary.log))
		if got := d.text("a:k"); got != "" {
			t.Errorf("after %s %q the replica has %q, want nothing", removal.Op, removal.Key, got)
		}
	}
}

// The source's version in a removal reaches the replicas, which then refuse a value from a lagging source.
func TestSourceVersionReachesReplicas(t *testing.T) {
	primary := newHost(t, setup{})
	primary.dbs[0].do(cache.Command{Op: cache.Remove, Key: "k", Value: loads.VersionValue(5)})
	replica := primary.newCopy()
	primary.must(replica.follow(primary.log))
	for i, h := range []*host{primary, replica} {
		d := h.dbs[0]
		for version, want := range []string{"", "loaded"} {
			h.must(d.Fill(h.now, "k", text("loaded"), uint64(4+version), d.Ticket("k")))
			if got := d.text("k"); got != want {
				t.Errorf("after a load of version %d, host %d has %q, want %q", 4+version, i, got, want)
			}
		}
	}
}
