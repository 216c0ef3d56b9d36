// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/redistest"
)

// allTiers returns the ccf lines for regions with ten elements in memory, a disk and a remote Redis server. Told and
// Both also have peers.
func allTiers(dir, addr string, more ...string) []string {
	const r, lru = "jcs.region.", "org.apache.jcs.engine.memory.lru.LRUMemoryCache"
	lines := append(onDisk(dir), r+"Kept=DC,VC", r+"Told=DC,LTCP,VC", r+"Both=DC,LTCP,VC", r+"Told.cacheattributes.MemoryCacheName="+lru, "AllowGet=true", "PutOnlyMode=false")
	remote := onPatientRemote(addr)
	for _, l := range remote {
		if !strings.HasPrefix(l, r) {
			lines = append(lines, l)
		}
	}
	return append(lines, more...)
}

// toDisk puts more keys than memory holds, which evicts the earlier keys to disk.
func (c *services) toDisk(name, region string) {
	c.T.Helper()
	for i := range 12 {
		c.put(name, region, fmt.Sprint("other", i), "v")
	}
	c.soon("the write queue is empty", func() bool { return c.disk(name, region).Queued == 0 && c.remote(name, region).Queued == 0 })
}

// A miss queries the disk, the peers and the remote Redis server in the configured order, and stops at the first hit.
//
//ci:race
func TestTiersInOrder(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	c, dir := newServices(t), t.TempDir()
	for i := range 2 {
		c.own(i+1, allTiers(dir, srv.Addr())...)
	}
	c.wait(2)
	c.tracked("Told")
	hits := func() (disk, peers, remote uint64) {
		d, s, all := c.disk("1", "Told").Hits, c.remote("1", "Told").Hits, c.region("1", "Told").Stats.AuxHits
		return d, uint64(all) - d - s, s
	}
	ask := func(key, want string) string {
		t.Helper()
		d, p, s := hits()
		c.expect("1", "Told", key, want)
		d2, p2, s2 := hits()
		return fmt.Sprintf("%d %d %d", d2-d, p2-p, s2-s)
	}
	c.put("1", "Told", "k", "v")
	if got := ask("k", "v"); got != "0 0 0" {
		t.Errorf("disk, peer and remote hits for a key in memory = %s, want 0 0 0", got)
	}
	c.toDisk("1", "Told")
	if got := ask("k", "v"); got != "1 0 0" {
		t.Errorf("disk, peer and remote hits = %s, want 1 0 0", got)
	}
	c.put("2", "Told", "peer", "v")
	c.soon("the write queue is empty", func() bool { return c.remote("2", "Told").Queued == 0 })
	if got := ask("peer", "v"); got != "0 1 0" {
		t.Errorf("disk, peer and remote hits = %s, want 0 1 0", got)
	}
	srv.CLI("SET", "VC:Told:out", "v")
	if got := ask("out", "v"); got != "0 0 1" {
		t.Errorf("disk, peer and remote hits = %s, want 0 0 1", got)
	}
	if got := ask("nobody", ""); got != "0 0 0" {
		t.Errorf("disk, peer and remote hits for an absent key = %s, want 0 0 0", got)
	}
}

// A change on the remote Redis server invalidates the value on disk, whether the node is connected, disconnected or
// stopped at the time.
func TestRemoteChangesWhatIsOnDisk(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	for _, region := range []string{"Kept", "Told", "Both"} {
		for how, change := range map[string]func(c *services, key string, open func()){
			"told": func(c *services, key string, _ func()) { srv.CLI("SET", key, "2") },
			"lost": func(c *services, key string, _ func()) {
				gaps := c.remote("1", region).Gaps
				var all []string
				for line := range strings.Lines(srv.CLI("CLIENT", "LIST")) { // close all tracking connections, so that no invalidation is delivered
					if m := regexp.MustCompile(`^id=(\d+) .* flags=\S*B`).FindStringSubmatch(line); m != nil {
						all = append(all, "CLIENT KILL ID "+m[1])
					}
				}
				srv.Pipe(append(append([]string{"MULTI"}, all...), "SET "+key+" 2", "EXEC")...)
				c.soon("the loss is made up for", func() bool { return c.remote("1", region).Gaps > gaps })
			},
			"away": func(c *services, key string, open func()) {
				c.stop("1")
				srv.CLI("SET", key, "2")
				open()
			},
		} {
			t.Run(region+", "+how, func(t *testing.T) {
				c, dir := newServices(t), t.TempDir()
				prefix := region + how
				open := func() {
					c.own(1, allTiers(dir, srv.Addr(), "jcs.auxiliary.VC.attributes.KeyPrefix="+prefix, "jcs.auxiliary.DC.attributes.Restore=ALWAYS")...)
					c.tracked(region)
				}
				open()
				c.put("1", region, "k", "1")
				c.toDisk("1", region)
				if c.held("1", region, "k") != "" {
					t.Fatal("it is in memory: the test shows nothing")
				}
				change(c, prefix+":"+region+":k", open)
				c.soon("the new value is served", func() bool { return c.ask("1", region, "k") == "2" })
				c.put("1", region, "gone", "v")
				c.toDisk("1", region)
				if _, err := c.nodes["1"].Do(t.Context(), cache.Command{Op: cache.Remove, Region: region, Key: "gone"}); err != nil {
					t.Fatal(err)
				}
				c.expect("1", region, "gone", "")
				c.stop("1")
			})
		}
	}
}

// The remote Redis server sends a node invalidations for its own writes, too. These must not remove the writes from
// its disk.
func TestOwnWritesStayOnDisk(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	c := newServices(t)
	c.own(1, allTiers(t.TempDir(), srv.Addr())...)
	c.tracked("Kept")
	for i := range 40 {
		c.put("1", "Kept", fmt.Sprint("k", i), "v")
	}
	c.soon("all invalidations are verified", func() bool { return c.remote("1", "Kept").Kept >= 40 })
	c.soon("it is on disk", func() bool { return c.disk("1", "Kept").Queued == 0 })
	if d := c.disk("1", "Kept"); d.Elements != 30 || d.Removed > 0 {
		t.Errorf("disk = %+v, want 30 elements and no removals", d)
	}
}
