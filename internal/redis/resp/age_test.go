// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/memfs"
)

// workDay runs one day's writes and updates c.want. Old keys are deleted or expire as new keys are added, so the
// amount of live data stays level.
func (c *agingCluster) workDay() {
	day := c.day()
	name := func(prefix string, day int) string { return fmt.Sprintf("%s%03d", prefix, day) }
	c.run(c.lastHost(), "SET "+name("cart", day)+" 1 EX "+untilNoon(3), "SET "+name("user", day)+" 1", "DEL "+name("user", day-2), "INCR days",
		"SADD online founder "+name("u", day), "SREM online "+name("u", day-1), "RPUSH jobs "+name("j", day), "LTRIM jobs -1 -1",
		"SET "+name("page", day)+" "+strings.Repeat("x", 16<<10), "DEL "+name("page", day))
	delete(c.want, name("user", day-2))
	c.want[name("cart", day)] = wantedKey{"1", day + 3}
	c.want[name("user", day)] = wantedKey{value: "1"}
	c.want["days"] = wantedKey{value: fmt.Sprint(day + 1)}
	c.want["online"] = wantedKey{value: "founder " + name("u", day)}
	c.want["jobs"] = wantedKey{value: "[" + name("j", day) + "]"}
}

// A footprint records the peak usage of any host during a period, in bytes.
type footprint struct{ memory, log, files int64 }

func (f *footprint) measure(c *agingCluster) {
	for host, h := range c.Nodes {
		m := h.Memory()
		*f = footprint{max(f.memory, m.Data+m.Tombstones), max(f.log, m.Log), max(f.files, c.Disks[host].Used())}
	}
}

func TestFourHundredDays(t *testing.T) {
	type events map[int]func(c *agingCluster)
	lose := func(host int) func(*agingCluster) { return func(c *agingCluster) { c.lose(host) } }
	restart := (*agingCluster).restartInTurn
	stories := map[string]struct {
		hosts int
		on    events
	}{
		"one node":             {1, events{150: restart}},
		"two healthy hosts":    {2, nil},
		"one of three is lost": {3, events{20: lose(3)}},
		"one of two is lost":   {2, events{20: lose(1)}},
		"one is lost and forgotten": {3, events{20: lose(3), 21: func(c *agingCluster) {
			for _, h := range c.Nodes {
				if _, err := h.Forget("h3/lateral"); err != nil {
					c.T.Error(err)
				}
			}
		}}},
		"one is replaced, with restarts": {2, events{20: lose(2), 22: func(c *agingCluster) { c.Boot(3) },
			60: restart, 100: restart, 170: restart, 240: restart, 310: restart,
			385: func(c *agingCluster) { c.PowerFail(1, 3); c.Boot(3, 1) }}},
	}
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			if lab.Race() && len(story.on) < 3 {
				t.Skip("the story with restarts has the same goroutines")
			}
			t.Parallel()
			inAgingCluster(t, story.hosts, invited, func(c *agingCluster) {
				c.writeLongLivedKeys(c.lastHost())
				var early, late footprint
				for ; c.day() <= 400; c.today.Add(1) {
					if c.day()%5 == 0 {
						time.Sleep(clustertest.HousekeepingPass)
					}
					if event := story.on[c.day()]; event != nil {
						event(c)
						time.Sleep(clustertest.HousekeepingPass) // let housekeeping purge the tombstones that a restart reloads from disk
					}
					c.workDay()
					if c.day()%40 == 0 || c.day() == 364 || c.day() == 365 {
						c.check()
					}
					switch {
					case c.day() > 265:
						late.measure(c)
					case c.day() > 130: // by now, tombstones are no longer kept for a lost host
						early.measure(c)
					}
				}
				t.Logf("until day 265: %+v; afterwards: %+v", early, late)
				const trimmedLog = 5 << 20 // the log retains 4 MiB that all peers have read; the test writes more than 6 MiB
				// Allow 25% for the tombstones of the last few days. Leaking all tombstones of a period would add about 60 KiB.
				// The log file grows in steps, and only some snapshots come late enough for one more step.
				const padding = 256 << 10
				grown := func(from, to int64) bool { return to > from+from/4 }
				if grown(early.memory, late.memory) || late.log > trimmedLog || grown(early.files, late.files-padding) {
					t.Errorf("peak usage grew from %+v to %+v, want it to stay level", early, late)
				}
				c.expectAside()
			})
		})
	}
}

func agingFile(mode string, more ...string) string {
	return "jcs.region.A.cacheattributes.Mode=ordered\njcs.auxiliary.LTCP.attributes.LogBytes=1M\n" +
		"jcs.region.Aging.cacheattributes.Mode=" + mode + "\n" + strings.Join(more, "\n") + "\n"
}

var mergingOnDisk = strings.ReplaceAll(agingFile("replicate", withFiles), "Mode=ordered", "Mode=replicate")

const (
	withFiles    = "jcs.default.cacheattributes.Persist=true"
	twoEndpoints = `jcs.region.Aging=LTCP,Second
jcs.region.A=LTCP
jcs.auxiliary.LTCP=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.LTCP.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.LTCP.attributes.TcpListenerPort=7462
jcs.auxiliary.Second=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.Second.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.Second.attributes.TcpListenerPort=7470
jcs.auxiliary.Second.attributes.UdpDiscoveryPort=6790`
)

func TestAgeRemovesNoKey(t *testing.T) {
	for name, file := range map[string]string{
		"ordered": agingFile("ordered"), "replicate": agingFile("replicate"), "invalidate": agingFile("invalidate"),
		"local": agingFile("local"), "exact": agingFile("exact"), "two endpoints": agingFile("replicate", twoEndpoints),
		"disk tier": agingFile("replicate", "jcs.region.Aging=LTCP,DC", "jcs.region.Aging.cacheattributes.MaxObjects=2",
			"jcs.region.Aging.elementattributes.IsSpool=true", "jcs.region.Aging.cacheattributes.UseDisk=true",
			"jcs.auxiliary.DC.attributes.DiskPath="+filepath.ToSlash(t.TempDir())+"/HOST"),
	} {
		t.Run(name, func(t *testing.T) {
			inAgingCluster(t, 3, file, func(c *agingCluster) {
				c.writeLongLivedKeys(2)
				c.skip(360)
				time.Sleep(20 * time.Second) // after a clock jump, a region with Mode=invalidate temporarily reports misses
				c.check(2)
			})
		})
	}
}

// A key can have a longer TTL than its region's default, so its tombstone must also outlive that default.
func TestLongTTLInShortLivedRegion(t *testing.T) {
	inAgingCluster(t, 2, agingFile("replicate", "jcs.region.Aging.elementattributes.MaxLifeSeconds=3600"), func(c *agingCluster) {
		c.run(2, "SET kept 1 EX "+untilNoon(365), "SET removed 1 EX "+untilNoon(365))
		c.want["kept"] = wantedKey{"1", 365}
		time.Sleep(3 * time.Second)
		c.Isolate(2)
		time.Sleep(12 * time.Second)
		c.run(1, "DEL removed")
		c.overflowLog(1)
		c.skip(30)
		c.Heal()
		time.Sleep(30 * time.Second)
		c.check()
	})
}

func TestOutdatedHostGetsAFullSync(t *testing.T) {
	for name, story := range map[string]struct {
		hosts            int
		leave, meanwhile func(c *agingCluster)
		away             []int
	}{
		"stopped":        {2, func(c *agingCluster) { c.Stop(2) }, func(*agingCluster) {}, []int{2}},
		"lost primary":   {2, func(c *agingCluster) { c.lose(1) }, (*agingCluster).restartInTurn, []int{1}},
		"to a successor": {2, func(c *agingCluster) { c.Stop(1) }, func(c *agingCluster) { c.Boot(3); c.Stop(2) }, []int{1}},
		"two of three":   {3, func(c *agingCluster) { c.Stop(2); c.Stop(3) }, func(*agingCluster) {}, []int{2, 3}},
	} {
		comeBack := func(c *agingCluster) {
			c.writeLongLivedKeys(2)
			story.leave(c)
			c.removeSome(c.lastHost())
			c.skip(10)
			story.meanwhile(c)
			c.skip(190)
			c.Heal()
			c.Boot(story.away...)
			c.check()
		}
		t.Run("ordered/"+name, func(t *testing.T) {
			inAgingCluster(t, story.hosts, invited, func(c *agingCluster) {
				comeBack(c)
				c.expectAside()
				time.Sleep(time.Second)
				all := c.Running()
				c.PowerFail(all...)
				c.Boot(all...)
				c.check()
			})
		})
		t.Run("replicated/"+name, func(t *testing.T) {
			inAgingCluster(t, story.hosts, mergingOnDisk, func(c *agingCluster) {
				comeBack(c)
				c.expectAside(story.away...)

				// Check that the new files hold the cluster's data, and that the outdated files are unchanged.
				host := story.away[0]
				for other := range c.Nodes {
					c.PowerFail(other)
				}
				c.Boot(host)
				c.check()
				c.Stop(host)
				c.Disks[host] = outdatedFiles(c.T, c.Disks[host])
				c.Boot(host)
				c.Client(host).Expect("#3", "EXISTS", "plain", "session", "zset", "later")
			})
		})
	}
}

// outdatedFiles returns a new disk on which the files from the outdated-* directories are back in their original
// place.
func outdatedFiles(t testing.TB, from *memfs.Disk) *memfs.Disk {
	to := memfs.New()
	for path := range from.Files() {
		dir, _, outdated := strings.Cut(path, "/outdated-")
		if !outdated {
			continue
		}
		content, err := vfs.ReadFile(from.Mount(), path)
		if err == nil {
			err = to.Mount().MkdirAll(dir)
		}
		if err == nil {
			err = vfs.ReplaceFile(to.Mount(), filepath.Join(dir, filepath.Base(path)), content)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return to
}

func TestOldFilesThatAreKept(t *testing.T) {
	write := func(c *agingCluster, host int) {
		c.run(host, "SET fresh 1")
		c.want["fresh"] = wantedKey{value: "1"}
	}
	allOff := func(c *agingCluster) { c.Stop(2); c.removeSome(1); c.Stop(1); c.skip(200) }
	for name, story := range map[string]func(c *agingCluster){
		"all were off":              func(c *agingCluster) { allOff(c); c.Boot(1, 2) },
		"the newer starts first":    func(c *agingCluster) { allOff(c); c.Boot(1); write(c, 1); c.Boot(2) },
		"the older runs for months": func(c *agingCluster) { allOff(c); c.Boot(2); c.skip(100); write(c, 2); c.Boot(1) },
		"the other has lost its disk": func(c *agingCluster) {
			allOff(c)
			delete(c.Disks, 2)
			c.Boot(2)
			c.skip(100)
			write(c, 2)
			c.Boot(1)
		},
		"an idle host crashes": func(c *agingCluster) { c.skip(200); c.Kill(2); c.removeSome(1); c.Boot(2) },
		"it starts behind a partition": func(c *agingCluster) {
			c.lose(2)
			c.removeSome(1)
			c.skip(200)
			c.Boot(2)
			write(c, 2)
			c.Heal()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inAgingCluster(t, 2, mergingOnDisk, func(c *agingCluster) {
				c.writeLongLivedKeys(2)
				story(c)
				time.Sleep(30 * time.Second)
				c.check()
				c.expectAside()
			})
		})
	}
}

func TestRunningHostReturnsAfterMonths(t *testing.T) {
	stories := map[string]func(c *agingCluster, away int){
		"cut off": func(c *agingCluster, away int) {
			if strings.Contains(c.File(away), "Aging.cacheattributes.Mode=ordered") {
				time.Sleep(35 * time.Second)
				if got := c.Client(away).Words("DEL plain"); !strings.HasPrefix(got, "-LOADING") {
					c.T.Errorf("DEL on the isolated host = %s, want -LOADING", got)
				}
				return
			}
			c.run(away, "DEL plain", "SET apart 1", "SADD set c")
			delete(c.want, "plain")
			c.want["apart"], c.want["set"] = wantedKey{value: "1"}, wantedKey{value: "b c"}
			c.overflowLog(away)
		},
		"suspended": func(c *agingCluster, away int) { c.frozen.Store(int64(away)) },
		"to a successor": func(c *agingCluster, away int) {
			c.Partition(away, 4)
			c.Boot(4)
			for host := 1; host < away; host++ {
				c.Stop(host)
			}
		},
	}
	for mode, file := range map[string]string{"ordered on disk": agingFile("ordered", withFiles), "replicated in memory": agingFile("replicate")} {
		for name, story := range stories {
			for hosts := 2; hosts <= 3; hosts++ {
				t.Run(fmt.Sprint(mode, "/", name, "/", hosts), func(t *testing.T) {
					inAgingCluster(t, hosts, file, func(c *agingCluster) {
						c.writeLongLivedKeys(1)
						c.Isolate(hosts)
						time.Sleep(12 * time.Second)
						c.removeSome(1)
						c.overflowLog(1)
						story(c, hosts)
						c.skip(200)
						c.frozen.Store(0)
						c.Heal()
						time.Sleep(30 * time.Second)
						c.AwaitPrimary()
						c.check()
					})
				})
			}
		}
	}
}
