// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// putFor puts a value with a TTL.
func (c *services) putFor(name, region, key, value string, life time.Duration) {
	c.T.Helper()
	a := cache.DefaultAttributes
	a.Eternal, a.MaxLife = false, life
	if _, err := c.nodes[name].Do(context.Background(), cache.Command{Op: cache.Put, Region: region, Key: key, Value: cache.Value{Bytes: value}, Attr: &a}); err != nil {
		c.T.Fatal(err)
	}
}

// much writes enough data to overflow a 64 KiB replication log.
func (c *services) much(name, region string) {
	for i := range 2000 {
		c.put(name, region, fmt.Sprint("x", i%500), "some value that is not so short, so that the log is full")
		if i%100 == 0 {
			time.Sleep(time.Millisecond)
		}
	}
}

// When a short-lived value overwrites a long-lived one and expires, the old value does not return,
// even from a partitioned member that the log can no longer catch up.
func TestExpiryResurrectsNoOlderValue(t *testing.T) {
	for _, over := range []string{"a value", "a removal", "one that was over one"} {
		for _, read := range []bool{false, true} { // expired by a read, or by housekeeping
			inBubble(t, func(c *services) {
				const attr = "jcs.region.Rep.elementattributes"
				for i := 1; i <= 3; i++ {
					c.own(i, "LogBytes=64K", attr+"=org.apache.jcs.engine.ElementAttributes", attr+".IsEternal=false", attr+".MaxLifeSeconds=5")
				}
				c.within(time.Second, 3)
				c.putFor("1", "Rep", "k", "old", 20*time.Hour)
				time.Sleep(time.Second)
				c.Net.Partition(hostAddr(1), hostAddr(2))
				c.Net.Partition(hostAddr(1), hostAddr(3))
				switch over {
				case "a removal":
					c.remove("2", "Rep", "k")
				case "one that was over one":
					c.putFor("2", "Rep", "k", "first", 5*time.Second)
					time.Sleep(3 * time.Second)
				}
				c.putFor("2", "Rep", "k", "new", 5*time.Second)
				c.much("2", "Rep")
				time.Sleep(6 * time.Second)
				for _, n := range []string{"2", "3"} {
					if read {
						c.expect(n, "Rep", "k", "")
					}
				}
				time.Sleep(10 * time.Minute)
				c.Net.HealAll()
				time.Sleep(time.Minute)
				for _, n := range []string{"1", "2", "3"} {
					c.expect(n, "Rep", "k", "")
					if st := c.region(n, "Rep"); st.Tombstones != 0 {
						c.T.Errorf("%s: %d tombstones of %s are left, read: %v", n, st.Tombstones, over, read)
					}
				}
			})
		}
	}
}

// Expiry leaves no tombstone if all nodes received the overwrite, or if all versions had the same TTL.
func TestExpiryLeavesNoNeedlessTombstone(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1)
		c.own(2)
		c.within(time.Second, 2)
		c.put("1", "Rep", "k", "old")
		c.putFor("1", "Rep", "k", "new", 5*time.Second)
		time.Sleep(6 * time.Second)
		c.Net.Partition(hostAddr(1), hostAddr(2))
		for i := range 3 {
			c.putFor("1", "Rep", "alike", fmt.Sprint(i), 5*time.Second)
		}
		time.Sleep(10 * time.Minute)
		if st := c.region("1", "Rep"); st.Tombstones != 0 || st.Elements != 0 {
			c.T.Errorf("%d tombstones, %d elements", st.Tombstones, st.Elements)
		}
	})
}

// A node drops its disk contents if it missed changes that a peer has since evicted from memory. A
// partition without missed changes drops nothing.
func TestDiskIsDroppedAfterMissedChanges(t *testing.T) {
	lab.Heavy(t)
	for _, on := range []string{"disk", "memory"} {
		for want, change := range map[string]func(c *services){
			"new": func(c *services) { c.put("1", "Both", "k", "new") },
			"":    func(c *services) { c.remove("1", "Both", "k") },
		} {
			inBubble(t, func(c *services) {
				dir := t.TempDir()
				c.own(1, append(onDisk(dir), "LogBytes=64K")...)
				c.own(2, append(onDisk(dir), "LogBytes=64K")...)
				c.within(time.Second, 2)
				fill := func() {
					for i := range 20 {
						c.put("1", "Both", fmt.Sprint("f", i), "v")
						time.Sleep(500 * time.Millisecond)
					}
				}
				apart := func(change func()) {
					c.Net.Partition(hostAddr(1), hostAddr(2))
					change()
					time.Sleep(10 * time.Minute)
					c.Net.HealAll()
					c.within(10*time.Second, 2)
					time.Sleep(time.Minute)
				}
				c.put("1", "Both", "k", "old")
				if on == "disk" {
					fill()
				}
				apart(func() {})
				c.expect("2", "Both", "k", "old")
				apart(func() { change(c); c.much("1", "Both") })
				c.expect("1", "Both", "k", want)
				c.expect("2", "Both", "k", "")
				fill() // later writes are kept on disk as usual
				apart(func() {})
				c.expect("2", "Both", "f1", "v")
			})
		}
	}
}

// Evictions on peers before a node joined do not make the node drop its disk contents.
func TestDiskOfNewcomer(t *testing.T) {
	inBubble(t, func(c *services) {
		dir := t.TempDir()
		c.own(1, onDisk(dir)...)
		c.own(2, onDisk(dir)...)
		c.within(time.Second, 2)
		c.much("1", "Both")
		time.Sleep(30 * time.Second)
		c.stop("2")
		time.Sleep(10 * time.Second)
		c.own(2, onDisk(dir)...)
		c.own(3, onDisk(dir)...)
		c.within(10*time.Second, 3)
		time.Sleep(10 * time.Second)
		for i := range 20 {
			c.put("1", "Both", fmt.Sprint("later", i), "v")
			time.Sleep(time.Second)
		}
		for _, n := range []string{"2", "3"} { // memory has room for ten
			c.written(n, "Both")
			if st := c.disk(n, "Both"); st.Elements < 20 {
				c.T.Errorf("%s has %d elements on disk, want at least 20", n, st.Elements)
			}
		}
	})
}
