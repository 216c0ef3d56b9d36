// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/storage/changelog"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/memfs"
)

func (g *rig) kill() *rig {
	g.disk.Kill()
	g.Close()
	return open(g.t, g.disk)
}

func TestWriteOutOutlastsKills(t *testing.T) {
	for seed := range lab.Count[uint64](20, 1000) {
		synctest.Test(t, func(t *testing.T) {
			random, g := rand.New(rand.NewPCG(seed, 2)), open(t, memfs.New())
			defer func() { g.abandon() }()
			for range 8 {
				g.padding = random.IntN(2) * random.IntN(3000)
				g.disk.SetDelay(time.Duration(random.IntN(100)) * time.Millisecond)
				for range random.IntN(2) * random.IntN(100) {
					time.Sleep(time.Duration(random.IntN(40)) * time.Millisecond)
					g.write(0)
					g.expectWriteOut(0)
					if random.IntN(30) == 0 {
						g.Compact()
					}
				}
				if random.IntN(4) == 0 {
					g.padding = chunkSize
					g.write(0)
				}
				answered := g.last
				g.Atomic(true)
				g.set(0, answered+1)
				g.expectWriteOut(0)
				g = g.kill()
				g.expectConsistent()
				if g.last != answered {
					t.Fatalf("seed %d: write %d was acknowledged, but the files end with %d", seed, answered, g.last)
				}
			}
		})
	}
}

func (g *rig) expectWriteOut(lasting time.Duration) {
	g.t.Helper()
	began := time.Now()
	g.WriteOut()
	if took := time.Since(began); took != lasting {
		g.t.Fatalf("WriteOut took %v, want %v", took, lasting)
	}
}

// slowTail is a file system that delays each write to a .tail file.
type slowTail struct {
	vfs.FS
	delay *atomic.Int64
}

type slowFile struct {
	vfs.File
	delay *atomic.Int64
}

func (s slowTail) OpenFile(path string, flag int) (vfs.File, error) {
	f, err := s.FS.OpenFile(path, flag)
	if err != nil || !strings.HasSuffix(path, ".tail") {
		return f, err
	}
	return slowFile{f, s.delay}, nil
}

func (f slowFile) WriteAt(b []byte, offset int64) (int, error) {
	time.Sleep(time.Duration(f.delay.Load()))
	return f.File.WriteAt(b, offset)
}

func TestStalledDiskDelaysWriteOutOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		defer func() { g.abandon() }()
		synctest.Wait()
		g.tailDelay.Store(int64(time.Second))
		g.write(0)
		g.expectWriteOut(tailTimeout)
		for i := range 200 {
			if i == 50 {
				g.tailDelay.Store(0)
			}
			time.Sleep(101 * time.Millisecond)
			g.write(0)
			g.expectWriteOut(0)
		}
		g.tailDelay.Store(int64(time.Millisecond))
		g.write(0)
		g.expectWriteOut(time.Millisecond)
	})
}

func TestStalledDiskBlocksOnlyTheFirstCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		defer func() { g.abandon() }()
		synctest.Wait()
		g.tailDelay.Store(int64(time.Second))
		g.write(0)
		began := time.Now()
		var first sync.WaitGroup
		first.Go(g.WriteOutHere)
		time.Sleep(tailTimeout / 2)
		for range 2 {
			g.write(0)
			g.WriteOutHere()
		}
		others := time.Since(began)
		first.Wait()
		if others != tailTimeout || time.Since(began) < time.Second {
			t.Errorf("the first caller returned after %v and the others after %v, want at least 1s and exactly %v", time.Since(began), others, tailTimeout)
		}
		g.tailDelay.Store(0)
	})
}

func TestMarkOutlastsSnapshotsAndRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		defer func() { g.abandon() }()
		expect := func(mark string, after bool) {
			t.Helper()
			for range 2 {
				g.Compact()
				g.close()
				g = open(t, g.disk)
				if g.loaded.Mark != mark || g.loaded.AfterMark != after {
					t.Fatalf("loaded %+v, want Mark %q and AfterMark %v", g.loaded, mark, after)
				}
			}
		}
		g.write(0)
		g.journal.Append(accessKind, change("1", "1"))
		expect("1", false)
		time.Sleep(time.Second)
		syncs := g.disk.Syncs()
		g.Mark([]byte("1"))
		time.Sleep(time.Second)
		if g.disk.Syncs() != syncs {
			t.Error("an unchanged mark is written")
		}
		g.set(2, 2)
		expect("1", true)
		g.Mark([]byte("2"))
		expect("2", false)

		g.close()
		path, size := g.file(snapshotSuffix)
		g.disk.Corrupt(path, size/2)
		g = open(t, g.disk)
		expect("", true)
	})
}

// fullSync begins a full sync and replaces all data with later writes. It does not call EndFullSync.
func (g *rig) fullSync() {
	g.BeginFullSync()
	g.mu.Lock()
	clear(g.data)
	g.last += 100
	g.mu.Unlock()
	for range keys {
		g.write(40 * time.Millisecond)
	}
}

func TestFullSyncReplacesTheFilesAtOnce(t *testing.T) {
	for wait := time.Duration(0); wait < 400*time.Millisecond; wait += 25 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			g := open(t, memfs.New())
			defer func() { g.abandon() }()
			g.write(0)
			g.Compact()
			g.fullSync()
			g.fullSync()
			want := 1
			if wait > 0 {
				ctx, cancel := context.WithTimeout(t.Context(), wait)
				defer cancel()
				err := g.EndFullSync(ctx)
				if err == nil || wait > 300*time.Millisecond {
					want = g.last + 1
				}
			}
			g.write(0)
			g.Journal("region").Append(1, change("unordered", "kept"))
			g.WriteOut()
			g = g.kill().kill()
			if g.last != want || g.data["unordered"] != "kept" {
				t.Fatalf("after %v the files have %v, want write %d", wait, g.data, want)
			}
			g.close()
			delete(g.data, "unordered")
			g.expectConsistent()
		})
	}
}

// A host whose disk hangs during a full sync serves from memory, and must not claim to have its data on disk.
func TestUnsavedFullSyncCountsAsLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		defer func() { g.abandon() }()
		g.write(0)
		time.Sleep(MaxBehind)
		g.disk.Hang()
		g.fullSync()
		if g.EndFullSync(t.Context()) == nil {
			t.Error("the full sync was saved on a hanging disk")
		}
		if st := g.Status(); !st.Lagging || st.Behind < fullSyncTimeout || st.Problem == "" {
			t.Errorf("status with a hanging disk = %+v, want lag and a problem", st)
		}
		g.disk.Repair()
		time.Sleep(5 * MaxBehind)
		if st := g.Status(); st.Lagging || st.Problem != "" {
			t.Errorf("status after the repair = %+v, want no lag and no problem", st)
		}
	})
}

func TestCloseDuringFullSyncKeepsTheOldCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		g.write(0)
		g.fullSync()
		g.Compact()
		g.close()
		g = open(t, g.disk)
		defer g.abandon()
		g.expectConsistent()
		if g.last != 1 {
			t.Errorf("the files end with write %d, want 1", g.last)
		}
	})
}

func FuzzTail(f *testing.F) {
	h := blockHead{regions: []string{"region"}, end: streamPoint{stream: 1, events: 1}}
	log := h.encode()
	record := change("key", "value")
	records := changelog.Append([]byte{1}, &record, 0, 0)
	h.end.events, h.end.offset = 2, int64(len(records))
	f.Add(log, append(h.encode(), records...))
	f.Fuzz(func(t *testing.T, log, tail []byte) {
		disk := memfs.New()
		writeLog(disk, log)
		file, _ := createFile(disk.Mount(), dir+"/"+tailNames[0], followsBreak)
		file.writeBlock(tail, nil)
		loadAnything(t, disk)
	})
}

func BenchmarkWriteOut(b *testing.B) {
	s := New(Config{FS: vfs.OS{}, Dir: b.TempDir(), MaxQueue: 64 << 20, Now: time.Now, Log: slog.New(slog.DiscardHandler),
		Notes: func() map[string]string { return nil }, Stable: func() uint64 { return 0 }, Bytes: func() int64 { return 1 << 40 }})
	journal := s.Journal("region")
	if _, err := s.Load(nil); err != nil {
		b.Fatal(err)
	}
	s.Start()
	defer s.Close()
	for b.Loop() {
		journal.Append(1, change("key", "value"))
		s.WriteOut()
	}
}

func TestLargeTransactionsAreWrittenOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		g.writeMany(4)
		g.padding = 30 << 10
		g.tailDelay.Store(int64(10 * time.Millisecond))
		g.queue.extraLimit = func() int64 { return 8 << 20 }
		for range 2 {
			g.Atomic(true)
			for range 30 {
				g.set(0, g.last+1)
			}
			g.Atomic(false)
			g.padding *= 3 // large enough that each record gets its own chunk
		}
		began := time.Now()
		g.WriteOut()
		if _, dropped := g.queue.oldest(); dropped {
			t.Error("the queue has overflowed")
		}
		if waited := time.Since(began); waited == tailTimeout {
			t.Error("WriteOut timed out on a working disk")
		}
		g.abandon()
	})
}

// An idle store removes a large .tail file instead of truncating it, so that its space can be freed
// gradually. Later writes must still survive a process crash.
func TestLargeTailIsRemovedWhenIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		g.writeMany(2)
		g.write(0)
		g.WriteOut()
		// Pretend that a burst has made the file large, which is cheaper than writing that much.
		g.tail.mu.Lock()
		g.tail.files[0].length = vfs.LargeFileSize + 1
		g.tail.mu.Unlock()
		time.Sleep(3 * writeEvery)
		if path, size := g.file(".tail"); path != "" {
			t.Errorf("%s is still there, with %d bytes", path, size)
		}
		g.write(0)
		g.WriteOut()
		written := g.last
		g = g.kill()
		if g.last != written {
			t.Errorf("write %d was restored, want %d", g.last, written)
		}
		g.close()
	})
}
