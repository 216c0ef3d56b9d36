// SPDX-License-Identifier: Apache-2.0

//go:build ci

package imports

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/archive/archiveclient"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/restore"
)

func keptFiles(c *cluster.Cluster, host int) (paths []string) {
	for path := range c.Disks[host].Files() {
		if strings.Contains(path, "/flushed/") && !strings.HasSuffix(path, ".json") {
			paths = append(paths, path)
		}
	}
	return paths
}

func TestFlushIsUndoneAfterAnyStop(t *testing.T) {
	for name, stop := range map[string]func(*cluster.Cluster){
		"none":            func(*cluster.Cluster) {},
		"stop":            func(c *cluster.Cluster) { c.Stop(1); c.Stop(2); c.Boot(1, 2) },
		"kill -9 at once": func(c *cluster.Cluster) { c.Kill(1); c.Kill(2); c.Boot(1, 2) },
		"power failure":   func(c *cluster.Cluster) { time.Sleep(time.Second); c.PowerFail(1, 2); c.Boot(1, 2) },
		"lost primary":    func(c *cluster.Cluster) { c.Kill(1); c.AwaitPrimary() },
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				clustertest.InDatabase(c, 2, "5").Run(clustertest.EveryType...)
				before := clustertest.ContentsOf(clustertest.InDatabase(c, 2, "5"))
				c.Client(2).Run("SET big "+clustertest.Ballast, "SET session 1 EX 9000", "SET short 1 EX 5", "FLUSHALL", "SET later 1", "SELECT 3", "SET other 1")
				stop(c)
				time.Sleep(15 * time.Second)
				if files := c.Nodes[2].Status().Persistence; files.Bytes > int64(len(clustertest.Ballast)) {
					t.Fatalf("no snapshot has replaced the files: %+v", files)
				}
				if e := clustertest.PointsOn(c, 2, "", 1)[0]; *e.Keys != 11 || !slices.Equal(e.Databases, []int{0, 5}) {
					t.Errorf("the restore point has %d keys in databases %v, want 11 in [0 5]", *e.Keys, e.Databases)
				}

				undo := clustertest.RestoreOn(c, 2, "flush")
				for host := range c.Nodes {
					clustertest.ExpectContents(clustertest.InDatabase(c, host, "5"), before)
					clustertest.ExpectContents(clustertest.InDatabase(c, host, "3"), "other=1")
					clustertest.Dialogue(c.Client(host), "DBSIZE -> #2", "STRLEN big -> #512000")
				}
				if left, _ := clustertest.Number(c.Client(2).Words("TTL session")); left < 8900 || left > 8985 {
					t.Errorf("TTL after the restore = %d, want 8900 to 8985", left)
				}
				clustertest.InDatabase(c, 2, "3").Run("INCR other")
				clustertest.RestoreOn(c, c.Running()[0], undo)
				clustertest.ExpectContents(c.Client(2), "later=1")
				clustertest.ExpectContents(clustertest.InDatabase(c, 2, "5"), "")
				clustertest.ExpectContents(clustertest.InDatabase(c, 2, "3"), "other=2")
				clustertest.PointsOn(c, 2, "flush", 1)
			})
		})
	}
}

// Undoing a flush restores exactly the earlier state, even while snapshots are written to a slow disk and values
// move between keys and databases.
func TestFlushedStateIsExact(t *testing.T) {
	writes := []string{"SET $ @", "SET $ 1", "APPEND $ b", "SETRANGE $ 70 c", "INCR $", "DEL $", "DEL $", "RPUSH $ @ a", "LPOP $", "HSET $ $ @",
		"HDEL $ $", "SADD $ $", "SPOP $", "ZINCRBY $ 1 $", "XADD $ * f v", "EXPIRE $ 90000", "RENAME $ $", "COPY $ $ DB 0 REPLACE",
		"MOVE $ 0", "MOVE $ 1", "SELECT 0", "SELECT 1"}
	for seed := range lab.Count(3, 150) {
		mode := []string{"ordered", "replicate", "local"}[seed%3]
		file := "jcs.region.C.cacheattributes.Mode=ordered\n" +
			"jcs.default.cacheattributes.Persist=true\njcs.region.A.cacheattributes.Mode=" + mode + "\njcs.region.B.cacheattributes.Mode=" + mode
		cluster.Run(t, cluster.Options{File: cluster.Same(file), Map: cluster.Same("0=A,1=B")}, func(c *cluster.Cluster) {
			random, client := rand.New(rand.NewPCG(uint64(seed), 0)), c.Client(2)
			c.Disks[2].SetDelay(time.Duration(random.IntN(80)) * time.Millisecond)
			key := func(string) string { return fmt.Sprint("k", random.IntN(12)) }
			placeholder := regexp.MustCompile(`\$`)
			write := func(count int) {
				for range count {
					request := placeholder.ReplaceAllStringFunc(writes[random.IntN(len(writes))], key)
					client.Words(strings.ReplaceAll(request, "@", key("")+clustertest.Ballast[:2000]))
				}
			}
			write(200)
			client.Run("SET big "+clustertest.Ballast+clustertest.Ballast, "DEL big")
			time.Sleep(time.Duration(random.IntN(900)) * time.Millisecond)
			write(60)
			client.Run("SELECT 0", "SET last 1")
			before := clustertest.ContentsOf(client)
			client.Run("FLUSHDB")
			write(60)
			time.Sleep(12 * time.Second)
			other := clustertest.ContentsOf(clustertest.InDatabase(c, 2, "1"))
			clustertest.RestoreOn(c, 2, "flush")
			if clustertest.ContentsOf(c.Client(2)) != before || clustertest.ContentsOf(clustertest.InDatabase(c, 2, "1")) != other {
				c.T.Errorf("seed %d, %s: the contents differ", seed, mode)
			}
		})
	}
}

func TestRepeatedFlushesSpareTheValuableState(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Run("SELECT 1", "SET s 1", "FLUSHDB")
		time.Sleep(time.Second)
		client.Run("SELECT 0", "SET big "+clustertest.Ballast, "FLUSHDB")
		for i := range 300 {
			client.Run(fmt.Sprint("SET test:", i, " ", clustertest.Ballast[:100]), "FLUSHALL", "FLUSHALL")
		}
		points := clustertest.PointsOn(c, 2, "flush", 6)
		clustertest.RestoreOn(c, 2, points[0].Name)
		clustertest.Dialogue(client, "KEYS * -> [test:299]")
		clustertest.RestoreOn(c, 2, points[4].Name)
		clustertest.RestoreOn(c, 2, points[5].Name)
		clustertest.Dialogue(client, "KEYS * -> [big]", "SELECT 1 -> OK", "KEYS * -> [s]")
	})
}

func TestFlushedDataIsDeleted(t *testing.T) {
	for name, end := range map[string]func(*cluster.Cluster){
		"expiry": func(c *cluster.Cluster) { c.Client(2).Run("CONFIG SET keep-flushed 3s") },
		"off":    func(c *cluster.Cluster) { c.Client(2).Run("CONFIG SET keep-flushed off", "SET k v", "FLUSHDB") },
		"size":   func(c *cluster.Cluster) { c.Client(2).Run("CONFIG SET keep-flushed 1h,max=100kb") },
		"room":   func(c *cluster.Cluster) { c.Disks[1].SetCapacity(100 << 20); c.Disks[2].SetCapacity(100 << 10) },
		"delete": func(c *cluster.Cluster) {
			clustertest.RecallOn(c, 2).Delete(&clustertest.PointsOn(c, 2, "flush", 1)[0])
		},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
				c.Client(2).Run("SET big "+clustertest.Ballast, "FLUSHDB")
				time.Sleep(11 * time.Second)
				if hosts := clustertest.PointsOn(c, 2, "flush", 1)[0].Hosts; len(hosts) != 2 {
					t.Errorf("the restore point is on %v, want both hosts", hosts)
				}
				end(c)
				time.Sleep(2 * time.Second)
				for host, disk := range c.Disks {
					if left := keptFiles(c, host); len(left) > 0 {
						t.Errorf("flushed files on h%d = %v, want none", host, left)
					}
					disk.SetCapacity(0)
				}
				c.Client(2).Run("CONFIG SET keep-flushed 6h")
				c.PowerFail(1, 2)
				c.Boot(1, 2)
				clustertest.PointsOn(c, 2, "", 0)
			})
		})
	}
}

func TestRestoreAvoidsADamagedCopy(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(2).Run("SET big "+clustertest.Ballast, "FLUSHDB")
		time.Sleep(11 * time.Second)
		damage := func(host int) {
			for _, path := range keptFiles(c, host) {
				c.Disks[host].Corrupt(path, c.Disks[host].Files()[path]/2)
			}
		}
		damage(2)
		clustertest.RestoreOn(c, 2, "flush")
		clustertest.Dialogue(c.Client(2), "RENAME big present -> OK")
		damage(1)
		if _, err := (&clustertest.ImportRun{Host: 2}).Restore(c, "flush"); err == nil {
			t.Error("damaged files were restored")
		}
		clustertest.Dialogue(c.Client(2), "KEYS * -> [present]", "LATERAL.ARCHIVE {} -> -ERR only lateral restore")
		outside := archive.Request{Action: archive.Read, Name: clustertest.PointsOn(c, 2, "flush", 1)[0].Name, File: "../cluster.json"}
		if text, err := archiveclient.Ask(clustertest.RecallOn(c, 2).Conn, outside); err == nil {
			t.Errorf("the server returned a file outside the restore point: %s", text)
		}
		c.Stop(1)
		if _, notes, _ := clustertest.RecallOn(c, 2).List(); len(notes) != 1 || !strings.Contains(notes[0], "h1") {
			t.Errorf("notes = %v, want one about the missing h1", notes)
		}
	})
}

func TestInterruptedRestoreIsUndone(t *testing.T) {
	withOldData(t, "", func(c *cluster.Cluster) {
		(&clustertest.ImportRun{Host: 1, Existing: importer.Flush}).MustLoad(c, clustertest.Generation("new"))
		crowd(c)
		run := clustertest.ImportRun{Host: 2, Midway: func() { c.Kill(2) }}
		run.Restore(c, "before-import")
		c.Disks[2].SetCapacity(20 << 20) // too little disk space for a restore point
		c.Start(2)
		time.Sleep(20 * time.Second)
		expectGeneration(c, "-LOADING")
		clustertest.RestoreOn(c, 1, "before-restore")
		time.Sleep(time.Second)
		expectGeneration(c, "new")
	})
}

func TestRegularBackups(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		clustertest.Dialogue(c.Client(2), "SET k 0 -> OK", "SELECT 1 -> OK", "SET k 1 -> OK", "CONFIG SET backup-every 5 -> -ERR CONFIG SET failed",
			"CONFIG SET backup-every 5s,keep=2 -> OK")
		time.Sleep(17 * time.Second)
		clustertest.PointsOn(c, 2, "backup", 4)
		c.Client(2).Run("FLUSHALL")
		time.Sleep(17 * time.Second)
		oldest := clustertest.PointsOn(c, 2, "backup", 6)[5]
		c.Client(2).Run("CONFIG SET backup-every 1d", "SET k later")
		clustertest.RestoreOn(c, 2, oldest.Name, 1)
		clustertest.Dialogue(c.Client(1), "GET k -> later", "SELECT 1 -> OK", "GET k -> 1")

		last := *c.Nodes[2].Status().Backup
		c.Restart(2)
		time.Sleep(3 * time.Second)
		if now := c.Nodes[2].Status().Backup; now.File != last.File || now.File == "" || now.Every != 24*time.Hour {
			t.Errorf("backup status = %+v before the restart and %+v after it, want the same file and a daily interval", last, now)
		}
	})
}

func TestRestoreAfterAnInterruptedOneSavesOtherDatabases(t *testing.T) {
	withOldData(t, "", func(c *cluster.Cluster) {
		(&clustertest.ImportRun{Host: 1, Existing: importer.Flush}).MustLoad(c, clustertest.Generation("new"))
		crowd(c)
		run := clustertest.ImportRun{Host: 2, Existing: importer.Flush, Scope: &restore.Scope{Databases: []int{0}}, Midway: func() { c.Kill(2) }}
		run.Load(c, clustertest.Generation("old")[:clustertest.ImportedKeys])
		c.Start(2)
		time.Sleep(20 * time.Second)
		clustertest.Dialogue(c.Client(2), "GET k0 -> -LOADING")
		first := clustertest.PointsOn(c, 2, "before-restore", 1)[0].Name
		undo := clustertest.RestoreOn(c, 2, "before-import")
		if undo == "" {
			c.T.Fatal("database 1 was not saved")
		}
		clustertest.RestoreOn(c, 2, undo)
		clustertest.RestoreOn(c, 2, first)
		time.Sleep(time.Second)
		expectGeneration(c, "new")
	})
}

func TestRestoreOnASmallDisk(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Disks[2].SetCapacity(100 << 20)
		c.Client(2).Run("SET big "+clustertest.Ballast+clustertest.Ballast, "FLUSHDB", "SET later 1", "SELECT 1", "SET other "+clustertest.Ballast[:9000])
		time.Sleep(12 * time.Second)
		if _, notes, _ := clustertest.RecallOn(c, 2).List(); len(notes) != 1 || !strings.HasPrefix(notes[0], "h2 has not kept flush-") {
			t.Errorf("notes = %v, want one saying that h2 has not kept the flush", notes)
		}
		undo := clustertest.RestoreOn(c, 2, "flush")
		time.Sleep(2 * time.Second)
		if size := clustertest.PointsOn(c, 2, undo, 1)[0].Bytes; size > 1000 {
			t.Errorf("%d bytes were saved for one small key, want at most 1000", size)
		}
		c.Disks[1].SetCapacity(20 << 20)
		result, err := (&clustertest.ImportRun{Host: 1}).Restore(c, undo)
		if err == nil || !strings.Contains(err.Error(), "could not be undone") || result.Changed {
			t.Errorf("restore without disk space for the current keys = %+v, %v; want a refusal", result, err)
		}
		clustertest.Dialogue(c.Client(1), "KEYS * -> [big]")
		result, err = (&clustertest.ImportRun{Host: 1, Force: true}).Restore(c, undo)
		if err != nil || result.Undo != "" {
			t.Errorf("restore with --force = %+v, %v; want success without an undo point", result, err)
		}
		clustertest.Dialogue(c.Client(1), "KEYS * -> [later]", "SELECT 1 -> OK", "KEYS * -> [other]")
	})
}

func TestFlushesOfOtherDatabasesLeaveAPlace(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(2)
		for i := range 35 {
			client.Run(fmt.Sprint("SELECT ", 1+i%7), "SET k "+clustertest.Ballast[:2000], "FLUSHDB")
			time.Sleep(200 * time.Millisecond)
		}
		client.Run("SELECT 0", "SET k v", "FLUSHDB")
		if latest := clustertest.PointsOn(c, 2, "flush", 32)[0]; !slices.Equal(latest.Databases, []int{0}) {
			t.Errorf("latest restore point = %+v, want database 0", latest.Summary)
		}
	})
}

// A partial restore must leave all other keys as they are.
func TestPartialRestoreKeepsTheOtherKeys(t *testing.T) {
	large := strings.Repeat("x", 3*rdb.PartSize) // is loaded in several parts
	var file []rdb.Entry
	for key, text := range map[string]string{"a:gone": large, "a:new": large, "a:hash": "old", "b:gone": "old"} {
		file = append(file, rdb.Entry{Key: key, Value: rdb.Value{Text: text}})
	}
	lengths := func(conn *respconn.Conn) (got string) {
		for _, request := range []string{"STRLEN a:gone", "STRLEN a:new", "TYPE a:hash", "STRLEN b:gone", "STRLEN a:added"} {
			got += conn.Words(request) + " "
		}
		return strings.ReplaceAll(got, fmt.Sprint("#", len(large)), "large")
	}
	for want, scope := range map[string]restore.Scope{
		"large #1 hash #3 #1 ":      {Missing: true},
		"large #1 hash #0 #1 ":      {Missing: true, Prefix: []byte("a:")},
		"large large string #0 #1 ": {Prefix: []byte("a:")},
	} {
		cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
			c.Client(1).Run("SET a:new 1", "HSET a:hash f v", "SET a:added 1")
			if _, err := (&clustertest.ImportRun{Existing: importer.Merge, Scope: &scope}).Load(c, file); err != nil {
				c.T.Fatal(err)
			}
			for host := range c.Nodes {
				if got := lengths(c.Client(host)); got != want {
					t.Errorf("keys on h%d after a restore with %+v = %s, want %s", host, scope, got, want)
				}
			}
		})
	}
}

// The rollback of a partial restore clears the databases, and must bring back the keys outside that part.
func TestPartialRestoreThatFailsMidwayIsUndone(t *testing.T) {
	withOldData(t, withCacheRegion, func(c *cluster.Cluster) {
		file := clustertest.Generation(strings.Repeat("v", 1000))
		for i := range file {
			file[i].Key = "new:" + file[i].Key
		}
		r := &clustertest.ImportRun{Existing: importer.Merge, Scope: &restore.Scope{Prefix: []byte("new:"), Missing: true}}
		r.Midway = func() { c.Nodes[2].SetMaxMemory(8 << 20) }
		if result, err := r.Load(c, file); !strings.Contains(fmt.Sprint(err), "undone") || result.Changed {
			c.T.Errorf("restore = %+v, %v; want it to be undone", result, err)
		}
		expectGeneration(c, "old")
	})
}
