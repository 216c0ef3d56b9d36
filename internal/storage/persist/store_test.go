// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/memfs"
)

const (
	dir  = "/data"
	keys = 8

	accessKind = 2
)

// A rig is a Store with one small test region. Its nth write is a transaction that sets two keys, n%keys
// and (n+1)%keys, to the value n.
type rig struct {
	*Store
	t       *testing.T
	disk    *memfs.Disk
	journal *Journal
	loaded  Loaded
	padding int

	tailDelay atomic.Int64

	mu   sync.Mutex
	data map[string]string
	last int
}

func open(t *testing.T, disk *memfs.Disk) *rig {
	t.Helper()
	g, err := tryOpen(t, disk)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func tryOpen(t *testing.T, disk *memfs.Disk) (*rig, error) { return tryOpenOn(t, disk, disk.Mount()) }

func tryOpenOn(t *testing.T, disk *memfs.Disk, mounted vfs.FS) (g *rig, err error) {
	g = &rig{t: t, disk: disk, data: map[string]string{}}
	fsys := slowTail{mounted, &g.tailDelay}
	fsys.MkdirAll(dir)
	g.Store = New(Config{FS: fsys, Dir: dir, Owner: 1, MaxQueue: 256 << 10, Now: time.Now, Log: slog.New(slog.DiscardHandler),
		Notes: g.notes, Stable: func() uint64 { return 0 }, Bytes: g.bytes, Snapshot: g.snapshot})
	g.journal = g.OrderedJournal("region", func(kind byte) bool { return kind != accessKind }, func() bool { return true })
	g.loaded, err = g.Load(func(region string) Target {
		if region != "region" {
			return nil
		}
		return g
	})
	if err == nil {
		g.Start()
	}
	return g, err
}

func (g *rig) Restore(_ byte, c *cache.Change) error {
	g.data[strings.Clone(c.Element.Key)] = strings.Clone(c.Element.Value.Bytes)
	g.last = max(g.last, numberOf(c.Element.Value.Bytes))
	return nil
}

func (g *rig) Salvage(kind byte, c *cache.Change) error { return g.Restore(kind, c) }

func (g *rig) EndBlock(uint64) {}

func numberOf(value string) int {
	n, _ := strconv.Atoi(strings.TrimSpace(value))
	return n
}

func (g *rig) notes() map[string]string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.queue.stage() != noFullSync {
		return nil
	}
	return map[string]string{"last": strconv.Itoa(g.last)}
}

func (g *rig) bytes() (sum int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, value := range g.data {
		sum += int64(len(value))
	}
	return sum
}

func change(key, value string) cache.Change {
	return cache.Change{Op: cache.Put, Element: cache.Element{Key: key, Value: cache.Value{Bytes: value}, Stamp: cache.Stamp{Time: 1, Node: 1}}}
}

func (g *rig) snapshot(s *Snapshot) error {
	err := s.Region("region")
	for i := 0; i < keys && err == nil; i++ {
		time.Sleep(30 * time.Millisecond)
		key := strconv.Itoa(i)
		g.mu.Lock()
		value, found := g.data[key]
		g.mu.Unlock()
		if found {
			s.Append(1, change(key, value))
		}
		err = s.Flush()
	}
	return err
}

func (g *rig) set(key, n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	name, value := strconv.Itoa(key%keys), strconv.Itoa(n)+strings.Repeat(" ", g.padding)
	g.data[name], g.last = value, n
	g.journal.Append(1, change(name, value))
}

func (g *rig) write(lasting time.Duration) {
	n := g.last + 1
	g.Atomic(true)
	g.set(n, n)
	time.Sleep(lasting)
	g.set(n+1, n)
	g.Mark([]byte(strconv.Itoa(n)))
	g.Atomic(false)
}

func (g *rig) writeMany(count int) {
	for range count {
		g.write(0)
		time.Sleep(250 * time.Millisecond)
	}
}

// expectConsistent checks that the loaded keys and the position saved by Mark match the state after write
// g.last. The write number saved through Config.Notes must not be newer.
func (g *rig) expectConsistent() {
	g.t.Helper()
	want, got := map[string]int{}, map[string]int{}
	for n := max(g.last-keys, 1); n <= g.last; n++ {
		want[strconv.Itoa(n%keys)], want[strconv.Itoa((n+1)%keys)] = n, n
	}
	for key, value := range g.data {
		got[key] = numberOf(value)
	}
	if !maps.Equal(got, want) {
		g.t.Fatalf("after write %d the data is %v, and should be %v; %+v", g.last, got, want, g.loaded)
	}
	if numberOf(g.loaded.Mark) != g.last || g.loaded.AfterMark {
		g.t.Fatalf("want the mark of write %d and no records after it, loaded %+v", g.last, g.loaded)
	}
	if noted := numberOf(g.loaded.Notes["last"]); noted > g.last {
		g.t.Fatalf("the notes are from write %d, want no later than the data's write %d", noted, g.last)
	}
}

func (g *rig) close() {
	g.t.Helper()
	if err := g.Close(); err != nil {
		g.t.Fatal(err)
	}
}

func (g *rig) powerFail(random *rand.Rand) {
	g.disk.PowerFail(random)
	g.Close()
}

func (g *rig) file(suffix string) (path string, size int64) {
	files := g.disk.Files()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if strings.HasSuffix(name, suffix) {
			path = name
		}
	}
	return path, files[path]
}

// After any disk faults and crashes, the files hold a consistent point-in-time state. That state is at
// most a second old, unless the store reported a problem.
func TestFilesHoldAConsistentState(t *testing.T) {
	for seed := range lab.Count[uint64](25, 3000) {
		synctest.Test(t, func(t *testing.T) {
			t.Log("seed", seed)
			random, disk, promised := rand.New(rand.NewPCG(seed, 1)), memfs.New(), 0
			for range 6 {
				g := open(t, disk)
				defer func() { disk.Kill(); g.abandon() }()
				g.expectConsistent()
				if g.last < promised || len(g.loaded.Damage) > 0 {
					t.Fatalf("write %d should be durable, but the files end with %d; loaded %+v", promised, g.last, g.loaded)
				}
				promised = g.play(random)
				disk.Repair()
				disk.SetDelay(0)
			}
		})
	}
}

// abandon closes the Store unless it is already closed, and ignores errors.
func (g *rig) abandon() {
	select {
	case <-g.stop:
	default:
		g.Close()
	}
}

// play writes while injecting random disk faults, and then stops or crashes the store. It returns the
// last write that must have reached the disk.
func (g *rig) play(random *rand.Rand) (promised int) {
	promised, g.padding = g.last, random.IntN(2)*random.IntN(40<<10)
	answered := map[int]time.Time{}
	for range random.IntN(80) {
		g.write(time.Duration(random.IntN(2)*random.IntN(80)) * time.Millisecond)
		answered[g.last] = time.Now()
		time.Sleep(time.Duration(random.IntN(60)) * time.Millisecond)
		switch random.IntN(40) {
		case 0, 1, 2:
			g.Compact()
		case 3:
			g.disk.SetDelay(time.Duration(random.IntN(1500)) * time.Millisecond)
		case 4:
			g.disk.SetCapacity(g.disk.Used() + random.Int64N(200<<10))
		case 5:
			g.disk.SetFailure(errors.New("broken"))
		case 20, 21:
			g.disk.SetSyncFailure(errors.New("the pool is full"))
		case 10, 11, 12, 13, 14, 15, 16, 17:
			g.WriteOut()
		case 18, 19:
			g.fullSync()
			ctx, cancel := context.WithTimeout(context.Background(), time.Duration(1+random.IntN(500))*time.Millisecond)
			err := g.EndFullSync(ctx)
			cancel()
			if err == nil {
				promised = g.last
			}
		case 6, 7, 8, 9:
			g.disk.Repair()
			g.disk.SetDelay(0)
		}
	}
	healthy := g.Status().Problem == "" && g.queue.stage() == noFullSync
	for n, at := range answered {
		if healthy && time.Since(at) > MaxBehind {
			promised = max(promised, n)
		}
	}
	switch random.IntN(4) {
	case 0:
		if g.Close() == nil {
			promised = g.last
		}
		g.disk.PowerFail(random)
	case 1:
		g.disk.Kill()
		g.Close()
	default:
		g.powerFail(random)
	}
	return promised
}

func TestBlockHasWholeTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		g.write(0)
		g.Atomic(true)
		g.set(2, 2)
		g.Compact() // the snapshot sees half of the transaction
		time.Sleep(5 * time.Second)
		if st := g.Status(); st.Problem != "" {
			t.Errorf("a long script is reported as %q", st.Problem)
		}
		g.powerFail(rand.New(rand.NewPCG(1, 1)))
		g = open(t, g.disk)
		defer g.abandon()
		g.expectConsistent()
		if g.last != 1 {
			t.Errorf("the write before the transaction is missing")
		}
	})
}

func TestFileSizeStaysProportionalToData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		defer g.abandon()
		g.padding = 100 << 10
		var largest int64
		for range 100 {
			g.write(0)
			time.Sleep(3 * time.Second)
			largest = max(largest, g.disk.Used())
		}
		if data := g.bytes(); largest > 3*data {
			t.Errorf("the files took %d bytes, want at most three times the %d bytes of data", largest, data)
		}
		if st := g.Status(); st.Bytes != g.disk.Used()-boundSize || st.Snapshots > 30 {
			t.Errorf("status = %+v, want Bytes = %d and at most 30 snapshots", st, g.disk.Used()-boundSize)
		}
		time.Sleep(time.Minute)
		syncs := g.disk.Syncs()
		time.Sleep(time.Minute)
		if g.disk.Syncs() != syncs {
			t.Error("an idle store writes")
		}
	})
}

func TestSlowDiskIsReportedAndCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		g.padding = 100 << 10
		g.disk.SetDelay(20 * time.Second)
		began := time.Now()
		g.writeMany(20)
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("writes on a slow disk took %v, want only the 5s of pauses", took)
		}
		if st := g.Status(); !strings.Contains(st.Problem, "is too slow") || g.queue.bytes > 3*g.c.MaxQueue {
			t.Errorf("status = %+v with %d bytes queued, want 'is too slow' and at most 3 times MaxQueue", st, g.queue.bytes)
		}
		g.disk.SetDelay(0)
		time.Sleep(30 * time.Second)
		if st := g.Status(); st.Problem != "" || st.Behind != 0 {
			t.Errorf("status after the disk recovered = %+v, want no problem and no lag", st)
		}
		g.powerFail(rand.New(rand.NewPCG(1, 1)))
		g = open(t, g.disk)
		defer g.abandon()
		if g.last != 20 {
			t.Errorf("the files end with write %d, want 20", g.last)
		}
	})
}

// filled returns the rig of a killed store, whose disk holds a snapshot and a log.
func filled(t *testing.T) *rig {
	g := open(t, memfs.New())
	g.writeMany(3)
	g.Compact()
	g.writeMany(6)
	time.Sleep(time.Second)
	g.disk.Kill()
	g.Close()
	return g
}

func TestEveryWrongByteIsFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		whole := filled(t)
		for _, suffix := range []string{snapshotSuffix, logSuffix} {
			path, size := whole.file(suffix)
			for offset := range size {
				disk := whole.disk.Clone()
				disk.Corrupt(path, offset)
				g := open(t, disk)
				found := g.loaded
				g.close()
				if len(found.Damage) == 0 && found.TornBytes > 0 && g.last == whole.last {
					continue // damage in the final, empty block looks like a torn write and loses nothing
				}
				if len(found.Damage) == 0 || !strings.HasSuffix(path, strings.Split(found.Damage[0], ":")[0]) {
					t.Fatalf("corrupt byte %d of %s: loaded %+v, want damage reported for that file", offset, path, found)
				}
				if kept := disk.Files()[found.AsideDir+strings.TrimPrefix(path, dir)]; kept != size {
					t.Fatalf("corrupt byte %d of %s: the file is not in the backup directory; files: %v", offset, path, disk.Files())
				}
				again := open(t, disk)
				again.close()
				if len(again.loaded.Damage) > 0 || !maps.Equal(again.data, g.data) {
					t.Fatalf("byte %d of %s: the next start has %v in place of %v; %+v", offset, path, again.data, g.data, again.loaded)
				}
			}
		}
	})
}

func TestMissingFileIsDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		whole := filled(t)
		for _, suffix := range []string{snapshotSuffix, logSuffix} {
			disk := whole.disk.Clone()
			path, _ := whole.file(suffix)
			disk.Mount().Remove(path)
			g := open(t, disk)
			g.close()
			if said := fmt.Sprint(g.loaded.Damage); !strings.Contains(said, "missing") {
				t.Errorf("damage without %s = %s, want a missing file", path, said)
			}
		}
	})
}

func TestFilesOfUnusedRegionAreBackedUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		g.write(0)
		g.Journal("other").Append(1, change("key", "value"))
		g.close()
		g = open(t, g.disk)
		g.close()
		if fmt.Sprint(g.loaded.Unused) != "[other]" || g.disk.Files()[g.loaded.AsideDir+"/00000001.log"] == 0 {
			t.Errorf("loaded %+v with files %v, want region other unused and its log in the backup directory", g.loaded, g.disk.Files())
		}
		g = open(t, g.disk)
		g.close()
		if g.last != 1 || len(g.loaded.Unused) > 0 {
			t.Errorf("second restart: write %d, loaded %+v; want write 1 and no unused regions", g.last, g.loaded)
		}
	})
}

// Files of versions 1 and 3 are replaced once they have been loaded.
func TestOtherVersionsAreConverted(t *testing.T) {
	for _, version := range []uint32{firstVersion, stagedVersion} {
		t.Run(fmt.Sprint(version), func(t *testing.T) { testConversion(t, version) })
	}
}

func testConversion(t *testing.T, version uint32) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		g.journal.Append(1, change("0", "stored value"))
		g.Close()
		for path := range g.disk.Files() {
			opened, _ := g.disk.Mount().OpenFile(path, os.O_RDWR)
			if f := (&file{File: opened}); f.readHeader() == nil {
				f.version = version
				f.writeHeader()
			}
		}
		g = open(t, g.disk)
		time.Sleep(time.Minute)
		g.Close()
		found := false
		for path := range g.disk.Files() {
			content, _ := vfs.ReadFile(g.disk.Mount(), path)
			found = found || strings.Contains(string(content), "stored value")
			if strings.HasPrefix(string(content), fileMagic) && content[11] != Version {
				t.Errorf("%s has version %d, want %d", path, content[11], Version)
			}
		}
		if !found {
			t.Error("the converted files lack the value")
		}
	})
}

func TestLaterFormatIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := filled(t)
		path, _ := g.file(logSuffix)
		content, _ := vfs.ReadFile(g.disk.Mount(), path)
		content[11] = stagedVersion + 1
		binary.BigEndian.PutUint32(content[24:], crc32.Checksum(content[:24], castagnoli))
		vfs.ReplaceFile(g.disk.Mount(), path, content)
		before := g.disk.Files()
		_, err := tryOpen(t, g.disk)
		if !errors.Is(err, ErrVersion) || !maps.Equal(before, g.disk.Files()) {
			t.Errorf("Load = %v, files before %v and after %v; want ErrVersion and unchanged files", err, before, g.disk.Files())
		}
	})
}

func writeLog(disk *memfs.Disk, content []byte) {
	fsys := disk.Mount()
	fsys.MkdirAll(dir)
	f, _ := createFile(fsys, dir+"/00000001.log", followsNoData)
	f.writeBlock(content, nil)
}

func loadAnything(t *testing.T, disk *memfs.Disk) {
	synctest.Test(t, func(t *testing.T) {
		g, err := tryOpen(t, disk)
		if err == nil {
			g.close()
		} else if !errors.Is(err, ErrVersion) {
			t.Error(err)
		}
	})
}

func sampleBlock() []byte {
	s := Snapshot{store: New(Config{}), records: (&blockHead{regions: []string{"region"}, notes: map[string]string{"a": "b"}}).encode()}
	s.Append(1, change("key", "value"))
	return s.records
}

// FuzzBlock loads a log block with arbitrary contents and a valid checksum, so that the input reaches
// the block parser.
func FuzzBlock(f *testing.F) {
	f.Add(sampleBlock())
	f.Fuzz(func(t *testing.T, content []byte) {
		disk := memfs.New()
		writeLog(disk, content)
		loadAnything(t, disk)
	})
}

func FuzzLoad(f *testing.F) {
	sample := memfs.New()
	writeLog(sample, sampleBlock())
	content, _ := vfs.ReadFile(sample.Mount(), dir+"/00000001.log")
	f.Add(content, content)
	f.Fuzz(func(t *testing.T, snapshot, log []byte) {
		disk := memfs.New()
		fsys := disk.Mount()
		fsys.MkdirAll(dir)
		vfs.ReplaceFile(fsys, dir+"/00000001.snapshot", snapshot)
		vfs.ReplaceFile(fsys, dir+"/00000001.log", log)
		loadAnything(t, disk)
	})
}

func TestNotesEndWithTheProcessThatWroteThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		run := func(owner cache.NodeID, notes map[string]string) (found Loaded, end time.Time) {
			fsys := disk.Mount()
			fsys.MkdirAll(dir)
			s := New(Config{FS: fsys, Dir: dir, Owner: owner, MaxQueue: 1 << 20, Now: time.Now, Log: slog.New(slog.DiscardHandler),
				Notes: func() map[string]string { return maps.Clone(notes) }, Stable: func() uint64 { return 0 }, Bytes: func() int64 { return 0 }})
			found, err := s.Load(func(string) Target { return nil })
			if err != nil {
				t.Fatal(err)
			}
			s.Start()
			time.Sleep(time.Minute)
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			return found, time.Now()
		}
		_, first := run(1, map[string]string{"link": "up"})
		found, second := run(2, nil)
		if !found.NotesEnd.Equal(first) || !found.End.Equal(first) {
			t.Errorf("after a process with notes: %+v, want %v for both ends", found, first)
		}
		found, _ = run(3, nil)
		if !found.NotesEnd.Equal(first) || !found.End.Equal(second) {
			t.Errorf("after a process without notes: %+v, want %v for the notes and %v for the files", found, first, second)
		}
		if found.NotesOwner != 1 || !found.NotesClean {
			t.Errorf("after a process without notes: %+v, want the clean stop of process 1 for the notes", found)
		}
	})
}
