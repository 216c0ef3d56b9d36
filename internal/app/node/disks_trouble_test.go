// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A deleted disk file is rebuilt from memory: promptly with DiskUsagePattern=UPDATE, and at shutdown
// with SWAP.
func TestDiskIsFilledAgain(t *testing.T) {
	for region, soon := range map[string]bool{"All": true, "BothAll": true, "Both": false, "Kept": false} {
		t.Run(region, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, dir := newServices(t), t.TempDir()
				c.own(1, onDisk(dir)...)
				for i := range 10 {
					c.put("1", region, fmt.Sprint("k", i), "v")
				}
				c.written("1", region)
				if err := os.RemoveAll(filepath.Join(dir, "s1")); err != nil {
					t.Fatal(err)
				}
				if soon {
					c.until(time.Minute, "all of it is on disk", func() bool {
						st := c.region("1", region).Disks[0]
						return st.Cause == "deleted" && st.Works && st.Elements == 10
					})
				}
				c.stop("1")
				c.own(1, onDisk(dir)...)
				for i := range 10 {
					c.expect("1", region, fmt.Sprint("k", i), "v")
				}
				c.close()
			})
		})
	}
}

// The last node to stop warns about losing its sessions, unless its disk can restore all of them.
func TestSessionsOfTheLastAreOnDisk(t *testing.T) {
	for name, test := range map[string]struct {
		lines []string
		kept  bool
	}{
		"UPDATE":           {[]string{"jcs.region.BothAll.cacheattributes.MaxObjects=100"}, true},
		"SWAP":             {[]string{"jcs.region.BothAll.cacheattributes.DiskUsagePatternName=SWAP"}, true},
		"no room":          {[]string{"jcs.auxiliary.DC.attributes.MaxKeySize=5"}, false},
		"not to be there":  {[]string{"jcs.region.BothAll.elementattributes.IsSpool=false"}, false},
		"never taken back": {[]string{"jcs.auxiliary.DC.attributes.Restore=NEVER"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newServices(t)
				lines := onDisk(t.TempDir(), append(test.lines, "jcs.region.BothAll.cacheattributes.Acks=1")...)
				c.own(1, lines...)
				c.own(2, lines...)
				c.wait(2)
				for i := range 10 {
					c.put("1", "BothAll", fmt.Sprint("k", i), "v")
				}
				c.stop("2")
				c.stop("1")
				if warned := c.logged("1", "the last node with the region"); warned == test.kept {
					t.Errorf("the last one has warned: %v", warned)
				}
				c.own(1, lines...)
				if n := c.region("1", "BothAll").Elements; n == 10 != test.kept {
					t.Errorf("%d sessions are there", n)
				}
				c.close()
			})
		})
	}
}

// If a node restarts with a clock behind the timestamps on its disk, new writes and removals still
// take effect, and a peer links promptly.
func TestClockBehindTheDisk(t *testing.T) {
	for _, by := range []time.Duration{2 * time.Minute, 24 * time.Hour, 365 * 24 * time.Hour} {
		for _, region := range []string{"All", "BothAll", "Both"} {
			t.Run(fmt.Sprint(by, " ", region), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, dir := newServices(t), t.TempDir()
					var ahead atomic.Int64
					ahead.Store(int64(by))
					c.now = func(name string) func() time.Time {
						return func() time.Time {
							if name == "1" {
								return time.Now().Add(time.Duration(ahead.Load()))
							}
							return time.Now()
						}
					}
					c.own(1, onDisk(dir)...)
					for _, key := range []string{"removed", "written", "kept"} {
						c.put("1", region, key, "old")
					}
					c.stop("1")
					ahead.Store(0)
					c.own(1, onDisk(dir)...)
					c.expect("1", region, "kept", "old")
					change := func(value string) {
						c.remove("1", region, "removed")
						c.put("1", region, "written", value)
						c.expect("1", region, "removed", "")
						c.expect("1", region, "written", value)
					}
					change("new")
					c.stop("1")
					c.own(1, onDisk(dir)...)
					c.expect("1", region, "removed", "")
					c.expect("1", region, "written", "new")
					c.expect("1", region, "kept", "old")
					if region != "All" {
						c.own(2, onDisk(dir)...)
						c.within(2*time.Second, 2)
						change("newer")
						c.until(time.Minute, "the write has reached the peer", func() bool { return c.get("2", region, "written") == "newer" })
						c.expect("2", region, "removed", "")
						c.expect("2", region, "kept", "old")
					}
					c.close()
				})
			})
		}
	}
}
