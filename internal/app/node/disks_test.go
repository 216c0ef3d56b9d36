// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// onDisk returns the ccf lines for regions with a disk. Kept and All are local, Both and BothAll are
// replicated, and Told is invalidated. All and BothAll write every update to disk; the others hold ten
// elements in memory and swap out the rest.
func onDisk(dir string, more ...string) []string {
	const disk, r = "org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCache", "jcs.region."
	return append([]string{
		"jcs.auxiliary.DC=" + disk + "Factory", "jcs.auxiliary.DC.attributes=" + disk + "Attributes", "jcs.auxiliary.DC.attributes.DiskPath=" + dir,
		r + "Kept=DC", r + "Kept.cacheattributes.MaxObjects=10", r + "Kept.cacheattributes.MemoryCacheName=org.apache.jcs.engine.memory.lru.LRUMemoryCache",
		r + "All=DC", r + "All.cacheattributes.DiskUsagePatternName=UPDATE",
		r + "Both=DC,LTCP", r + "Both.cacheattributes.MaxObjects=10",
		r + "BothAll=DC,LTCP", r + "BothAll.cacheattributes.DiskUsagePatternName=UPDATE",
		r + "Told=DC,LTCP", r + "Told.cacheattributes.MaxObjects=10", r + "Told.elementattributes.IsLateral=false",
	}, more...)
}

func (c *services) disk(name, region string) cache.DiskStatus {
	c.T.Helper()
	st := c.region(name, region)
	if len(st.Disks) != 1 || !st.Disks[0].Works {
		c.T.Fatalf("disks of node %s, region %s = %+v, want one working disk", name, region, st.Disks)
	}
	return st.Disks[0]
}

// written waits until the disk queues of the regions are empty.
func (c *services) written(name string, regions ...string) {
	c.T.Helper()
	for _, r := range regions {
		c.until(time.Minute, "everything is on disk", func() bool { return c.disk(name, r).Queued == 0 })
	}
}

// Evicted elements are read back from disk. After a restart, every key has its newest value and
// removed keys stay removed.
func TestDiskOfOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := newServices(t), t.TempDir()
		c.own(1, onDisk(dir)...)
		for i := range 40 {
			c.put("1", "Kept", fmt.Sprint("k", i), fmt.Sprint("v", i))
			c.put("1", "All", fmt.Sprint("k", i), fmt.Sprint("v", i))
			c.put("1", "Both", fmt.Sprint("k", i), fmt.Sprint("v", i))
			time.Sleep(2 * time.Millisecond)
		}
		for i := range 40 {
			c.expect("1", "Kept", fmt.Sprint("k", i), fmt.Sprint("v", i))
			c.expect("1", "Both", fmt.Sprint("k", i), fmt.Sprint("v", i))
		}
		if st := c.region("1", "Kept"); st.Stats.AuxHits < 30 || st.Elements != 10 {
			t.Errorf("region = %+v, want at least 30 disk hits and 10 elements in memory", st)
		}
		c.put("1", "Kept", "k3", "new") // the new value is only in memory until shutdown
		c.remove("1", "Kept", "k4")
		c.remove("1", "Both", "k5")
		c.expect("1", "Kept", "k4", "")
		c.expect("1", "Both", "k5", "")
		c.stop("1")
		c.own(1, onDisk(dir)...)
		c.expect("1", "Kept", "k3", "new")
		c.expect("1", "Kept", "k4", "")
		c.expect("1", "Kept", "k39", "v39")
		c.expect("1", "Both", "k5", "")
		c.expect("1", "Both", "k6", "v6")
		c.expect("1", "All", "k7", "v7")
		if st := c.disk("1", "Kept"); st.Elements != 39 || st.Restored != 10 {
			t.Errorf("disk = %+v, want 39 elements, 10 of them restored", st)
		}
		if st := c.region("1", "All"); st.Elements != 40 {
			t.Errorf("region = %+v, want 40 elements", st)
		}
		c.close()
	})
}

// A stopping node writes all its elements to disk, even if they exceed the disk queue.
func TestAllIsLeftOnDisk(t *testing.T) {
	lab.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		c, dir := newServices(t), t.TempDir()
		lines := onDisk(dir, "jcs.region.Big=DC")
		c.own(1, lines...)
		value := strings.Repeat("v", 6<<20)
		for i := range 12 {
			c.put("1", "Big", fmt.Sprint("k", i), value)
		}
		c.stop("1")
		c.own(1, lines...)
		if st := c.disk("1", "Big"); st.Elements != 12 || st.Restored != 12 {
			t.Errorf("%d of 12 are there, %d in memory again", st.Elements, st.Restored)
		}
		c.close()
	})
}

// A node that was stopped or killed does not resurrect keys that were removed in its absence, even
// after the tombstones are purged.
func TestDiskComesBack(t *testing.T) {
	for _, how := range []string{"stopped", "killed", "stopped, and comes back alone"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, dir := newServices(t), t.TempDir()
				for i := 1; i <= 3; i++ {
					c.own(i, onDisk(dir)...)
				}
				c.wait(3)
				regions := []string{"Both", "BothAll", "Told"}
				for _, r := range regions {
					for i := range 40 {
						c.put("1", r, fmt.Sprint("k", i), "old")
					}
				}
				c.until(time.Minute, "the write has reached the peer", func() bool { return c.get("2", "BothAll", "k39") == "old" })
				c.written("1", regions...)
				if how == "killed" {
					c.kill("1")
				} else {
					c.stop("1")
				}
				for _, r := range regions {
					for i := range 40 {
						c.remove("2", r, fmt.Sprint("k", i))
					}
				}
				if how != "killed" { // peers keep tombstones for a killed node until it returns
					c.until(time.Minute, "the removals are forgotten", func() bool { return c.region("2", "BothAll").Tombstones == 0 })
				}
				if strings.Contains(how, "alone") {
					c.stop("2")
					c.stop("3")
				}
				c.own(1, onDisk(dir)...)
				check := func() {
					t.Helper()
					for _, r := range regions {
						for i := range 40 {
							c.expect("1", r, fmt.Sprint("k", i), "")
						}
					}
				}
				check()
				if st := c.disk("1", "Both"); st.Unproven != 1 {
					t.Errorf("disk = %+v, want Unproven=1", st)
				}
				if len(c.nodes) == 3 {
					c.wait(3)
					time.Sleep(2 * time.Minute)
					check()
					for i := range 40 {
						c.expect("2", "Both", fmt.Sprint("k", i), "")
					}
				}
				c.close()
			})
		})
	}
}

// After a full restart, the cluster gets its data from the disk of the node that stopped last.
func TestLastNodeRestoresTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := newServices(t), t.TempDir()
		c.own(1, onDisk(dir)...)
		c.own(2, onDisk(dir)...)
		c.wait(2)
		for i := range 10 {
			c.put("1", "Both", fmt.Sprint("k", i), fmt.Sprint("v", i))
		}
		c.until(time.Minute, "the write has reached the peer", func() bool { return c.get("2", "Both", "k9") == "v9" })
		c.stop("1")
		c.put("2", "Both", "k0", "later")
		c.remove("2", "Both", "k1")
		c.stop("2")
		c.own(1, onDisk(dir)...)
		c.own(2, onDisk(dir)...)
		c.wait(2)
		c.until(time.Minute, "1 has it from 2", func() bool { return c.get("1", "Both", "k9") == "v9" })
		for _, n := range []string{"1", "2"} {
			c.expect(n, "Both", "k0", "later")
			c.expect(n, "Both", "k1", "")
		}
		c.close()
	})
}

// The node that stopped last discards its restored elements if other nodes have since removed keys and
// purged the tombstones.
func TestLastIsDoubted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, removes := range []bool{false, true} {
			c, dir := newServices(t), t.TempDir()
			c.own(1, onDisk(dir)...)
			c.own(2, onDisk(dir)...)
			c.wait(2)
			c.put("1", "BothAll", "k", "v")
			c.put("1", "BothAll", "other", "v")
			c.until(time.Minute, "the write has reached the peer", func() bool { return c.get("2", "BothAll", "other") == "v" })
			c.stop("1")
			c.stop("2") // the last node to stop
			time.Sleep(time.Minute)
			c.own(1, onDisk(dir)...)
			c.own(3, onDisk(dir)...)
			c.wait(2)
			c.put("3", "BothAll", "later", "v")
			if removes {
				c.remove("1", "BothAll", "k")
				c.until(time.Minute, "tombstones are purged", func() bool { return c.region("1", "BothAll").Tombstones+c.region("3", "BothAll").Tombstones == 0 })
			}
			c.stop("1") // node 3 must report the purge without node 1
			c.own(2, onDisk(dir)...)
			// Count what the disk restored, because a link to node 3 may already have changed the region.
			if n := c.disk("2", "BothAll").Restored; n != 2 {
				t.Errorf("restored %d elements, want 2", n)
			}
			c.wait(2)
			c.until(time.Minute, "they are equal", func() bool { return c.get("2", "BothAll", "later") == "v" })
			time.Sleep(2 * time.Minute)
			want := map[bool]string{false: "v"}[removes]
			for _, n := range []string{"2", "3"} {
				c.expect(n, "BothAll", "k", want)
				c.expect(n, "BothAll", "other", want)
				c.expect(n, "BothAll", "later", "v")
			}
			if discarded := c.disk("2", "BothAll").Unproven > 0; discarded != removes {
				t.Errorf("node 2 discarded its disk = %v, want %v", discarded, removes)
			}
			c.close()
		}
	})
}

// With Restore=ALWAYS, killed nodes restore their disks, and the newest version of each key wins.
func TestRestoreAlways(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := newServices(t), t.TempDir()
		lines := onDisk(dir, "jcs.auxiliary.DC.attributes.Restore=ALWAYS")
		c.own(1, lines...)
		c.own(2, lines...)
		c.wait(2)
		c.put("1", "BothAll", "k", "1")
		c.put("1", "BothAll", "gone", "1")
		c.until(time.Minute, "the write has reached the peer", func() bool { return c.get("2", "BothAll", "gone") == "1" })
		c.written("1", "BothAll")
		c.kill("1")
		c.put("2", "BothAll", "k", "2")
		c.remove("2", "BothAll", "gone")
		c.written("2", "BothAll")
		c.kill("2")
		c.own(1, lines...)
		c.expect("1", "BothAll", "k", "1")
		c.own(2, lines...)
		c.wait(2)
		c.until(time.Minute, "the newer versions win", func() bool { return c.get("1", "BothAll", "k") == "2" && c.get("1", "BothAll", "gone") == "" })
		c.close()
	})
}

// A failed disk is reported while the region keeps serving from memory, and is used again after it
// recovers.
func TestDiskThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := newServices(t), t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "s1"), nil, 0o600); err != nil { // a file in place of the disk directory
			t.Fatal(err)
		}
		c.own(1, onDisk(dir)...)
		c.put("1", "All", "k", "v")
		c.expect("1", "All", "k", "v")
		d := c.region("1", "All").Disks[0]
		if d.Works || d.Why == "" || d.Lost != 1 || d.Failures == 0 {
			t.Errorf("disk = %+v, want a failure with a reason and 1 lost write", d)
		}
		if err := os.Remove(filepath.Join(dir, "s1")); err != nil {
			t.Fatal(err)
		}
		c.until(time.Minute, "it works again", func() bool { return c.region("1", "All").Disks[0].Works })
		c.put("1", "All", "k2", "v2")
		c.written("1", "All")
		if err := c.nodes["1"].Ready(); err != nil {
			t.Error(err)
		}
		_, err := c.nodes["1"].Do(context.Background(), cache.Command{Op: cache.RemoveAll, Region: "All"})
		if err != nil {
			t.Error(err)
		}
		c.written("1", "All")
		if d := c.disk("1", "All"); d.Elements != 0 {
			t.Errorf("disk after RemoveAll = %+v, want no elements", d)
		}
		c.close()
	})
}

// Explain reports a key's state on disk without counting a hit or a miss.
func TestExplainReportsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := newServices(t), t.TempDir()
		c.own(1, onDisk(dir)...)
		for i := range 40 { // memory holds ten
			c.put("1", "Both", fmt.Sprint("k", i), "value")
		}
		c.written("1", "Both")
		why := func(key string) string {
			t.Helper()
			x, err := c.nodes["1"].Explain(t.Context(), "Both", key)
			if err != nil {
				t.Fatal(err)
			}
			return x.Why[len(x.Why)-1]
		}
		before := c.disk("1", "Both")
		if got := why("k0"); !strings.HasPrefix(got, "disk DC has the value of 2") || !strings.Contains(got, "(5 bytes)") {
			t.Errorf("Explain = %q, want a 5-byte value on disk", got)
		}
		if got := why("nobody"); got != "disk DC does not have the key" {
			t.Errorf("Explain = %q, want the key absent from disk", got)
		}
		c.remove("1", "Both", "k0")
		if got := why("k0"); !strings.HasPrefix(got, "disk DC has a removal at ") {
			t.Errorf("Explain = %q, want a removal on disk", got)
		}
		if after := c.disk("1", "Both"); after.Hits != before.Hits || after.Misses != before.Misses {
			t.Errorf("asking why is counted: %+v, before %+v", after, before)
		}
		c.close()
	})
}
