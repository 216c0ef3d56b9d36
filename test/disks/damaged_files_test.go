// SPDX-License-Identifier: Apache-2.0

//go:build ci

package disks

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/restore"
)

const dataDir = "/state/lateral.data"

// eachFile calls do for the files in a host's data directory whose names end in suffix.
func eachFile(c *cluster.Cluster, host int, suffix string, do func(disk vfs.FS, path string) error) {
	c.T.Helper()
	disk, found := c.Disks[host].Mount(), false
	names, _ := disk.ReadDir(dataDir)
	for _, name := range names {
		if !strings.HasSuffix(name, suffix) {
			continue
		}
		found = true
		if err := do(disk, dataDir+"/"+name); err != nil {
			c.T.Fatal(err)
		}
	}
	if !found {
		c.T.Fatalf("h%d has the files %v, want one that ends in %s", host, names, suffix)
	}
}

// sizeWithoutPadding returns the size of a log, less the zeros at its end.
func sizeWithoutPadding(disk vfs.FS, path string) int64 {
	content, _ := vfs.ReadFile(disk, path)
	return int64(len(strings.TrimRight(string(content), "\x00")))
}

func resizeLog(c *cluster.Cluster, host int, newSize func(size int64) int64) {
	eachFile(c, host, ".log", func(disk vfs.FS, path string) error {
		f, err := disk.OpenFile(path, os.O_RDWR)
		if err != nil {
			return err
		}
		return f.Truncate(newSize(sizeWithoutPadding(disk, path)))
	})
}

func corruptLog(c *cluster.Cluster, host int) {
	eachFile(c, host, ".log", func(disk vfs.FS, path string) error {
		c.Disks[host].Corrupt(path, sizeWithoutPadding(disk, path)/2)
		return nil
	})
}

// damages lists what can happen to the log of a host that is down.
var damages = map[string]func(c *cluster.Cluster, host int){
	"corrupt":   corruptLog,
	"deleted":   func(c *cluster.Cluster, host int) { eachFile(c, host, ".log", vfs.FS.Remove) },
	"emptied":   func(c *cluster.Cluster, host int) { resizeLog(c, host, func(int64) int64 { return 0 }) },
	"truncated": func(c *cluster.Cluster, host int) { resizeLog(c, host, func(size int64) int64 { return size / 2 }) },
}

// writeOrders writes three keys in separate blocks. The second key fills the middle of the log.
func writeOrders(c *cluster.Cluster, host int) {
	for _, command := range []string{"SET first 1", "SET second " + strings.Repeat("x", 20<<10), "SET third 3"} {
		c.Client(host).Run(command)
		time.Sleep(time.Second)
	}
}

func expectToWaitForDamage(c *cluster.Cluster, hosts ...int) {
	c.T.Helper()
	time.Sleep(2 * time.Minute)
	for _, host := range hosts {
		clustertest.ExpectObstacle(c, host, cache.ObstacleDamaged, "lateral takeover")
		clustertest.Dialogue(c.Client(host), "GET first -> -LOADING", "SET k v -> -LOADING")
	}
}

// A single host serves nothing from damaged files, however often it restarts, until the operator takes over.
func TestSingleHostWithDamagedFilesWaits(t *testing.T) {
	for name, damage := range damages {
		t.Run(name, func(t *testing.T) {
			clustertest.InPersistentCluster(t, 1, func(c *cluster.Cluster) {
				writeOrders(c, 1)
				c.Stop(1)
				damage(c, 1)
				for _, end := range []func(int){c.Stop, c.Kill} {
					c.Start(1)
					expectToWaitForDamage(c, 1)
					end(1)
				}
				c.Start(1)
				expectToWaitForDamage(c, 1)
				if risk, err := c.Nodes[1].Takeover(c.T.Context(), true); err != nil || !strings.Contains(risk, "damaged") {
					t.Fatalf("Takeover = %q, %v; want a risk that mentions the damage", risk, err)
				}
				clustertest.Dialogue(c.Client(1), "EXISTS third -> #0", "SET later 1 -> OK")
				time.Sleep(time.Second)
				c.Kill(1)
				c.Boot(1)
				clustertest.Dialogue(c.Client(1), "GET later -> 1")
			})
		})
	}
}

// Without its view, a host with damaged files does not found a new cluster either.
func TestDamagedFilesFoundNoCluster(t *testing.T) {
	clustertest.InPersistentCluster(t, 1, func(c *cluster.Cluster) {
		writeOrders(c, 1)
		c.Stop(1)
		corruptLog(c, 1)
		eachFile(c, 1, "view.json", vfs.FS.Remove)
		c.Start(1)
		expectToWaitForDamage(c, 1)
		clustertest.TakeOver(c, 1)
		clustertest.ExpectContents(c.Client(1), "first=1")
	})
}

func TestTornLastBlockIsNoDamage(t *testing.T) {
	clustertest.InPersistentCluster(t, 1, func(c *cluster.Cluster) {
		writeOrders(c, 1)
		c.PowerFail(1)
		resizeLog(c, 1, func(size int64) int64 { return size - 5 })
		c.Boot(1)
		clustertest.Dialogue(c.Client(1), "GET third -> 3")
	})
}

// After a crash, a log that has lost acknowledged writes at its end does not pass for a torn write.
func TestLogTruncatedAfterACrashIsDamage(t *testing.T) {
	clustertest.InPersistentCluster(t, 1, func(c *cluster.Cluster) {
		writeOrders(c, 1)
		c.Kill(1)
		damages["truncated"](c, 1)
		c.Start(1)
		expectToWaitForDamage(c, 1)
	})
}

// A peer with all writes replaces the damaged files, whether the hosts have crashed together or stopped in turn.
func TestIntactPeerReplacesDamagedFiles(t *testing.T) {
	for name, damage := range damages {
		for _, how := range []string{"stopped", "crashed"} {
			t.Run(name+"/"+how, func(t *testing.T) {
				clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
					writeOrders(c, 1)
					if how == "stopped" {
						c.Stop(2)
						c.Stop(1)
					} else {
						c.PowerFail(1, 2)
					}
					damage(c, 1)
					c.Start(1)
					time.Sleep(2 * time.Minute)
					clustertest.Dialogue(c.Client(1), "GET first -> -LOADING")
					c.Stop(1)
					c.Boot(1, 2)
					clustertest.Dialogue(c.Client(1), "DBSIZE -> #3")
					c.Stop(2)
					c.Stop(1)
					c.Boot(1)
					clustertest.Dialogue(c.Client(1), "DBSIZE -> #3")
				})
			})
		}
	}
}

// An intact peer that lacks acknowledged writes replaces damaged files only by the operator's decision.
func TestOutdatedPeerDoesNotReplaceDamagedFiles(t *testing.T) {
	clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
		writeOrders(c, 1)
		c.Stop(2)
		c.Client(1).Run("SET fourth 4")
		c.Stop(1)
		corruptLog(c, 1)
		c.Start(1)
		c.Start(2)
		expectToWaitForDamage(c, 1, 2)
		if _, err := c.Nodes[1].Takeover(c.T.Context(), true); !strings.Contains(fmt.Sprint(err), "h2 has intact files") {
			t.Errorf("Takeover on the damaged host = %v, want a refusal that points to h2", err)
		}
		clustertest.TakeOver(c, 2)
		c.AwaitReady(1)
		clustertest.Dialogue(c.Client(1), "DBSIZE -> #3")
	})
}

func TestTwoDamagedHostsWait(t *testing.T) {
	clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
		writeOrders(c, 1)
		c.PowerFail(1, 2)
		for host := 1; host <= 2; host++ {
			corruptLog(c, host)
			c.Start(host)
		}
		expectToWaitForDamage(c, 1, 2)
		clustertest.TakeOver(c, 2)
		c.AwaitReady(1)
		clustertest.ExpectContents(c.Client(1), "first=1")
	})
}

// Only a restore of all databases ends the wait, because any other would serve a part of the damaged data.
func TestRestoreReplacesDamagedFiles(t *testing.T) {
	clustertest.InPersistentCluster(t, 1, func(c *cluster.Cluster) {
		writeOrders(c, 1)
		c.Stop(1)
		corruptLog(c, 1)
		c.Start(1)
		expectToWaitForDamage(c, 1)
		backup := []rdb.Entry{{Key: "saved", Value: rdb.Value{Text: "1"}}}
		run := &clustertest.ImportRun{Host: 1, Existing: importer.Merge, Scope: &restore.Scope{}}
		if _, err := run.Load(c, backup); !strings.Contains(fmt.Sprint(err), "--replace") {
			t.Errorf("merging restore = %v, want a refusal that suggests --replace", err)
		}
		expectToWaitForDamage(c, 1)
		run.Existing = importer.Flush
		run.MustLoad(c, backup)
		clustertest.ExpectContents(c.Client(1), "saved=1")
	})
}

// Files that are deleted under a running host are reported, and are back after a moment or at a stop.
func TestDeletedFilesAreWrittenAgain(t *testing.T) {
	deletions := map[string]func(c *cluster.Cluster){
		"log":      func(c *cluster.Cluster) { eachFile(c, 1, ".log", vfs.FS.Remove) },
		"snapshot": func(c *cluster.Cluster) { eachFile(c, 1, ".snapshot", vfs.FS.Remove) },
		"settings": func(c *cluster.Cluster) { eachFile(c, 1, "settings", vfs.FS.Remove) },
		"replaced log": func(c *cluster.Cluster) {
			eachFile(c, 1, ".log", func(disk vfs.FS, path string) error { return vfs.ReplaceFile(disk, path, []byte("other")) })
		},
		"directory": func(c *cluster.Cluster) { vfs.RemoveAll(c.Disks[1].Mount(), dataDir) },
	}
	for name, deleteFiles := range deletions {
		for _, how := range []string{"stop", "crash"} {
			t.Run(name+"/"+how, func(t *testing.T) {
				clustertest.InPersistentCluster(t, 1, func(c *cluster.Cluster) {
					c.Client(1).Run("SET before 1", "CONFIG SET maxmemory-policy allkeys-lfu")
					purge(c)
					c.Restart(1)
					c.Client(1).Run("SET restarted 1")
					id := c.Nodes[1].Status().Order.Hosts[0].ID
					deleteFiles(c)
					if how == "stop" {
						c.Stop(1)
					} else {
						time.Sleep(3 * time.Second)
						if files := persistenceOf(c, 1); !strings.Contains(fmt.Sprint(files.Warnings), "deleted") || len(files.Problems) > 0 {
							t.Errorf("warnings = %q, problems = %q; want only a warning of the deletion", files.Warnings, files.Problems)
						}
						c.Client(1).Run("SET restarted 1")
						c.Kill(1)
					}
					c.Boot(1)
					clustertest.ExpectContents(c.Client(1), "before=1; restarted=1")
					if got := c.Client(1).Do("CONFIG", "GET", "maxmemory-policy"); !strings.Contains(got, "allkeys-lfu") {
						t.Errorf("maxmemory-policy after the restart = %s, want allkeys-lfu", got)
					}
					if got := c.Nodes[1].Status().Order.Hosts[0].ID; got != id {
						t.Errorf("host ID after the restart = %s, want %s", got, id)
					}
				})
			})
		}
	}
}

// If the host with the latest writes restarts without its state directory, all hosts report that loss, instead
// of waiting for a host that is already running.
func TestLostStateDirectoryIsReported(t *testing.T) {
	for name, options := range map[string]cluster.Options{
		"with a witness":    clustertest.WithSettings(3, map[int]string{3: "Witness=true"}),
		"without a witness": clustertest.WithSettings(2, nil),
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, options, func(c *cluster.Cluster) {
				c.Client(1).Expect("#1", "INCR", "orders")
				c.Kill(2)
				c.Client(1).Expect("#2", "INCR", "orders")
				c.Kill(1)
				c.Reinstall(1)
				c.Start(2)
				c.Start(1)
				time.Sleep(time.Minute)
				for host := range c.Nodes {
					clustertest.ExpectObstacle(c, host, cache.ObstacleDataLost, "h1 lost the state directory")
					if hosts := c.Nodes[host].Status().Order.Hosts; !hosts[0].DataLost {
						t.Errorf("hosts of h%d = %+v, want DataLost for h1", host, hosts)
					}
				}
				clustertest.ExpectLoadingHint(c, 1, "h1 lost the state directory")
				clustertest.TakeOver(c, 2)
				c.AwaitReady(1)
				c.Client(1).Expect("1", "GET", "orders")
			})
		})
	}
}
