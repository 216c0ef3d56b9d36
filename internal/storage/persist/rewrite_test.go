// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/memfs"
)

// afterFailedSync returns a disk whose log ends with a block that is only in the page cache. Its syncs still fail.
func afterFailedSync(t *testing.T, padding int, end func(*rig)) *memfs.Disk {
	g := open(t, memfs.New())
	g.writeMany(3)
	g.disk.SetSyncFailure(syscall.ENOSPC)
	g.padding = padding
	g.writeMany(2)
	if g.Status().Problem == "" {
		t.Fatal("no sync has failed")
	}
	end(g)
	return g.disk
}

func stopProcess(g *rig) { g.Close() }

func killProcess(g *rig) {
	g.disk.Kill()
	g.Close()
}

// expectKeptByReboot makes three more writes, closes the store and simulates a reboot. It checks that every
// write is loaded again.
func (g *rig) expectKeptByReboot() {
	g.t.Helper()
	g.writeMany(3)
	g.close()
	g.disk.Reboot()
	again := open(g.t, g.disk)
	defer again.close()
	if again.last != g.last || len(again.loaded.Damage) > 0 {
		g.t.Fatalf("write %d was synced, and the files end with %d; %+v", g.last, again.last, again.loaded)
	}
	again.expectConsistent()
}

func TestWritesAfterAFailedSyncOutlastAReboot(t *testing.T) {
	for name, end := range map[string]func(*rig){"stop": stopProcess, "kill": killProcess} {
		t.Run(name, func(t *testing.T) {
			for _, padding := range []int{0, chunkSize} { // a long block takes several writes
				synctest.Test(t, func(t *testing.T) {
					disk := afterFailedSync(t, padding, end)
					disk.Repair()
					open(t, disk).expectKeptByReboot()
				})
			}
		})
	}
}

func TestRunningWriterRepeatsABlockWhoseSyncHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		afterFailedSync(t, 0, func(g *rig) {
			g.disk.Repair()
			g.expectKeptByReboot()
		})
	})
}

// After a failed fsync, the clean-shutdown marker may exist only in the page cache. Writes made after
// loading that marker must still survive a reboot.
func TestCleanStopIsNoProofOfASync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		g.writeMany(3)
		time.Sleep(2 * notesEvery)
		g.disk.SetSyncFailure(syscall.ENOSPC)
		g.Close()
		g.disk.Repair()
		g = open(t, g.disk)
		if !g.loaded.Clean {
			t.Errorf("the page cache lacks the last block: %+v", g.loaded)
		}
		g.expectKeptByReboot()
	})
}

func TestStartOnADiskWhoseSyncsStillFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, afterFailedSync(t, 0, stopProcess))
		if st := g.Status(); !st.Lagging || !strings.Contains(st.Problem, "cannot be written") {
			t.Errorf("the failure is not reported: %+v", st)
		}
		g.writeMany(2)
		g.disk.Repair()
		time.Sleep(2 * snapshotRetry)
		if st := g.Status(); st.Problem != "" {
			t.Errorf("the files have not caught up: %+v", st)
		}
		g.expectKeptByReboot()
	})
}

func TestHeaderOfALogIsWrittenAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		disk.Mount().MkdirAll(dir)
		disk.SetSyncFailure(syscall.ENOSPC)
		f, _ := createFile(disk.Mount(), dir+"/00000001.log", followsNoData)
		f.Sync() // the process is killed before it can remove the file
		disk.Repair()
		open(t, disk).expectKeptByReboot()
	})
}

// Load repairs a hole in the middle of a log. Older releases leave such a hole by appending after a
// block whose sync failed.
func TestHoleInTheMiddleOfALogIsFilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := &rig{disk: afterFailedSync(t, chunkSize, stopProcess)}
		old.disk.Repair()
		path, size := old.file(logSuffix)
		opened, _ := old.disk.Mount().OpenFile(path, os.O_RDWR)
		f := &file{File: opened, size: size}
		f.readHeader()
		for _, padding := range []int{256 << 10, 0} { // the last block is many pages after the hole
			h := blockHead{owner: 1, notes: map[string]string{"padding": strings.Repeat("x", padding)}, end: streamPoint{stream: 7, markState: markState{mark: "4"}}}
			f.size, _ = f.writeBlock(h.encode(), nil)
		}
		if err := f.Sync(); err != nil {
			t.Fatal(err)
		}
		open(t, old.disk).expectKeptByReboot()
	})
}

// hookedFS calls a function after each directory sync. Load syncs the directory after syncing the tail
// files, if there are any, and again after reading all files.
type hookedFS struct {
	vfs.FS
	afterSyncDir func()
}

func (h hookedFS) SyncDir(dir string) error {
	defer h.afterSyncDir()
	return h.FS.SyncDir(dir)
}

func TestPagesThatAreEvictedDuringTheLoadAreReplacedByASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := afterFailedSync(t, 0, stopProcess)
		disk.Repair()
		g, err := tryOpenOn(t, disk, hookedFS{disk.Mount(), disk.EvictCleanPages})
		if err != nil || g.last != 4 {
			t.Fatalf("loaded write %d, error %v; want write 4", g.last, err)
		}
		g.expectKeptByReboot()
	})
}

// Writes that are only in the tail files survive when the first restart fails to sync them and the
// power fails during the second restart.
func TestTailOutlastsAPowerFailureDuringTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		g.writeMany(3)
		g.write(0)
		g.WriteOut()
		killProcess(g)
		disk := g.disk
		disk.SetSyncFailure(syscall.ENOSPC)
		tryOpenOn(t, disk, hookedFS{disk.Mount(), disk.Kill})
		disk.Repair()
		tryOpenOn(t, disk, hookedFS{disk.Mount(), func() { disk.PowerFail(rand.New(rand.NewPCG(1, 1))) }})
		again := open(t, disk)
		defer again.close()
		if again.last != g.last {
			t.Errorf("write %d was written out, and the files end with %d", g.last, again.last)
		}
	})
}

// thinForSnapshots is a file system on which only the syncs of snapshots fail.
type thinForSnapshots struct {
	vfs.FS
	disk *memfs.Disk
}

type thinFile struct {
	vfs.File
	disk *memfs.Disk
}

func (s thinForSnapshots) OpenFile(path string, flag int) (vfs.File, error) {
	f, err := s.FS.OpenFile(path, flag)
	if err != nil || !strings.HasSuffix(path, temporarySuffix) {
		return f, err
	}
	return thinFile{f, s.disk}, nil
}

func (f thinFile) Sync() error {
	f.disk.SetSyncFailure(syscall.ENOSPC)
	defer f.disk.Repair()
	return f.File.Sync()
}

func TestSnapshotWhoseSyncHasFailedIsDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		g, err := tryOpenOn(t, disk, thinForSnapshots{disk.Mount(), disk})
		if err != nil {
			t.Fatal(err)
		}
		g.writeMany(3)
		g.Compact()
		g.writeMany(4)
		if st := g.Status(); st.Snapshots > 0 || st.Problem == "" {
			t.Errorf("the snapshot has not failed: %+v", st)
		}
		killProcess(g)
		open(t, disk).expectKeptByReboot()
	})
}

// countingFS adds up the bytes that are written to its files.
type countingFS struct {
	vfs.FS
	written *atomic.Int64
}

type countedFile struct {
	vfs.File
	written *atomic.Int64
}

func (c countingFS) OpenFile(path string, flag int) (vfs.File, error) {
	f, err := c.FS.OpenFile(path, flag)
	return countedFile{f, c.written}, err
}

func (f countedFile) WriteAt(b []byte, offset int64) (int, error) {
	f.written.Add(int64(len(b)))
	return f.File.WriteAt(b, offset)
}

func TestStartWritesLittleOfALongLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, memfs.New())
		g.padding = 100_000
		g.writeMany(8)
		g.close()
		_, size := g.file(logSuffix)
		var written atomic.Int64
		again, err := tryOpenOn(t, g.disk, countingFS{g.disk.Mount(), &written})
		if err != nil {
			t.Fatal(err)
		}
		defer again.close()
		if size < 1<<20 || written.Load() > 200<<10 {
			t.Errorf("startup wrote %d bytes for a log of %d bytes, want at most 200 KiB for at least 1 MiB", written.Load(), size)
		}
	})
}
