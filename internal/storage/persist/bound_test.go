// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/memfs"
)

const boundFile = dir + "/" + boundName

// loseEnd truncates a file at an offset, or overwrites the rest of the file with zeros.
func loseEnd(t *testing.T, disk *memfs.Disk, path string, offset int64, zeros bool) {
	t.Helper()
	size := disk.Files()[path]
	f, err := disk.Mount().OpenFile(path, os.O_RDWR)
	if err == nil {
		err = f.Truncate(offset)
	}
	if err == nil && zeros {
		err = f.Truncate(size)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (g *rig) halveLog() {
	path, _ := g.file(logSuffix)
	loseEnd(g.t, g.disk, path, g.writer.log.size/2, false)
}

func expectDamage(t *testing.T, disk *memfs.Disk, want bool) {
	t.Helper()
	g := open(t, disk)
	g.close()
	if got := len(g.loaded.Damage) > 0; got != want {
		t.Fatalf("loaded %+v, want damage = %t", g.loaded, want)
	}
}

// Wherever the log of a crashed process is cut off, the next start has every write or reports damage.
func TestLostEndOfLogIsDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		whole := filled(t)
		path, size := whole.file(logSuffix)
		for offset := int64(0); offset < size; offset += 7 {
			for _, zeros := range []bool{false, true} {
				disk := whole.disk.Clone()
				loseEnd(t, disk, path, offset, zeros)
				before := disk.Files()[path]
				g := open(t, disk)
				g.close()
				damaged := len(g.loaded.Damage) > 0
				if damaged == (g.last == whole.last) {
					t.Fatalf("log cut at %d of %d: loaded write %d of %d with damage %q, want damage exactly if a write is lost", offset, size, g.last, whole.last, g.loaded.Damage)
				}
				if kept := disk.Files()[g.loaded.AsideDir+path[len(dir):]]; damaged && kept != before {
					t.Fatalf("log cut at %d: the backup directory has %d bytes of it, want %d", offset, kept, before)
				}
				expectDamage(t, disk, false)
			}
		}
	})
}

// The bound protects the log in every state in which a process can crash.
func TestBoundFollowsTheLog(t *testing.T) {
	histories := map[string]func(g *rig) *rig{
		"write just acknowledged": func(g *rig) *rig {
			g.padding = 4 << 10
			g.write(0)
			if err := g.Sync(g.t.Context()); err != nil {
				g.t.Fatal(err)
			}
			time.Sleep(2 * boundPause)
			return g
		},
		"idle since a start without a bound": func(g *rig) *rig {
			g.close()
			g.disk.Mount().Remove(boundFile)
			g = open(g.t, g.disk)
			time.Sleep(time.Second)
			return g
		},
		"bound deleted while idle": func(g *rig) *rig {
			time.Sleep(time.Second)
			g.disk.Mount().Remove(boundFile)
			time.Sleep(2 * deletionCheckEvery)
			return g
		},
		"bound deleted during constant writes": func(g *rig) *rig {
			for i := range 2 * boundReopen / time.Millisecond {
				if i == 5 {
					g.disk.Mount().Remove(boundFile)
				}
				g.write(time.Millisecond)
				if err := g.Sync(g.t.Context()); err != nil {
					g.t.Fatal(err)
				}
				time.Sleep(time.Millisecond)
			}
			time.Sleep(2 * boundPause)
			return g
		},
		"log replaced after dropped records": func(g *rig) *rig {
			g.queue.drop()
			g.writeMany(8)
			return g
		},
		"clock set back": func(g *rig) *rig {
			g.close()
			path, size := g.file(logSuffix)
			appendBlock(g.t, g.disk, path, size, time.Now().Add(time.Hour))
			g = open(g.t, g.disk)
			g.writeMany(1)
			killProcess(g)
			f, _, _ := (&loader{writer: &New(Config{FS: g.disk.Mount()}).writer}).openFile(path)
			loseEnd(g.t, g.disk, path, f.nextBlock(size), false)
			return nil
		},
	}
	for name, history := range histories {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := memfs.New()
				g := open(t, disk)
				g.writeMany(6)
				if g = history(g); g != nil {
					killProcess(g)
					g.halveLog()
				}
				expectDamage(t, disk, true)
			})
		})
	}
}

// appendBlock appends an empty block to a log without updating the bound, as release 5c49f551 does.
func appendBlock(t *testing.T, disk *memfs.Disk, path string, offset int64, at time.Time) {
	t.Helper()
	opened, err := disk.Mount().OpenFile(path, os.O_RDWR)
	if err != nil {
		t.Fatal(err)
	}
	f := &file{File: opened, size: offset}
	headerErr := f.readHeader()
	_, err = f.writeBlock((&blockHead{time: at.UnixMilli()}).encode(), nil)
	if err := errors.Join(headerErr, err); err != nil {
		t.Fatal(err)
	}
}

// Until its snapshot is committed, no other log or snapshot shows that the newest log exists.
func TestLostNewestLogIsDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		g, err := tryOpenOn(t, disk, thinForSnapshots{disk.Mount(), disk})
		if err != nil {
			t.Fatal(err)
		}
		g.writeMany(2)
		g.Compact()
		g.writeMany(4)
		killProcess(g)
		path, _ := g.file(logSuffix)
		emptied, deleted := disk.Clone(), disk.Clone()
		loseEnd(t, emptied, path, 0, false)
		deleted.Mount().Remove(path)
		expectDamage(t, emptied, true)
		expectDamage(t, deleted, true)
		expectDamage(t, disk, false)
	})
}

// A process that finds damage, and crashes before its snapshot replaces the files, leaves the damage detectable.
func TestLostEndOutlastsAnInterruptedRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := filled(t)
		g.halveLog()
		g, err := tryOpenOn(t, g.disk, thinForSnapshots{g.disk.Mount(), g.disk})
		if err != nil {
			t.Fatal(err)
		}
		g.writeMany(4)
		killProcess(g)
		expectDamage(t, g.disk, true)
	})
}

func TestFailedSyncDoesNotAdvanceTheBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := afterFailedSync(t, 0, killProcess)
		disk.Repair()
		disk.Reboot() // stores the bound, but not the block whose sync has failed
		expectDamage(t, disk, false)
	})
}

// A bound that is unusable, or describes other files, reports no damage.
func TestUnfitBoundIsIgnored(t *testing.T) {
	changes := map[string]func(g *rig, earlyLog []byte){
		"torn": func(g *rig, _ []byte) { g.disk.Corrupt(boundFile, 12) },
		"files moved away": func(g *rig, _ []byte) {
			if _, err := New(Config{FS: g.disk.Mount(), Dir: dir, Now: time.Now}).SetAside(); err != nil {
				g.t.Fatal(err)
			}
			writeLog(g.disk, sampleBlock())
		},
		"restored log continued by an older release": func(g *rig, earlyLog []byte) {
			path, _ := g.file(logSuffix)
			vfs.ReplaceFile(g.disk.Mount(), path, earlyLog)
			appendBlock(g.t, g.disk, path, int64(len(earlyLog)), time.Now().Add(time.Second))
		},
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := open(t, memfs.New())
				g.writeMany(2)
				earlyLog, _ := vfs.ReadFile(g.disk.Mount(), dir+"/00000001.log")
				g.writeMany(6)
				g.close()
				change(g, earlyLog)
				expectDamage(t, g.disk, false)
			})
		})
	}
}
