// SPDX-License-Identifier: Apache-2.0

package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/memfs"
)

const dir = "/state/X"

func open(t testing.TB, fsys vfs.FS) (_ *Log, _ *State, snapshot string) {
	t.Helper()
	l, s, err := Open(fsys, dir, func(piece []byte) error { snapshot += string(piece); return nil })
	if err != nil {
		t.Fatal(err)
	}
	return l, s, snapshot
}

// entry returns an Update with one log entry of size bytes. Its revision equals index.
func entry(index uint64, size int) Update {
	data := bytes.Repeat([]byte{byte(index)}, size)
	return Update{Mark: Mark{Term: 1, Revision: index}, Entries: []*pb.Entry{{Index: &index, Term: new(uint64(1)), Data: data}}}
}

func base(index uint64, replaces bool) Update {
	at := Position{Snapshot: &pb.SnapshotMetadata{Index: &index}, PriorIndex: index, PriorTerm: 1}
	source := func(b []byte) ([]byte, bool) { return fmt.Append(b, "state ", index), false }
	return Update{Mark: Mark{Term: 1, Revision: index}, Note: []byte("note"), Base: &Base{Position: at, Source: source, Replaces: replaces}}
}

func write(t testing.TB, l *Log, updates ...Update) (c *Compaction) {
	t.Helper()
	for _, u := range updates {
		n, due, err := l.Write([]Update{u})
		if n != 1 || err != nil {
			t.Fatalf("Write = %d, %v, want 1, nil", n, err)
		}
		if due != nil {
			c = due
		}
	}
	return c
}

// filled returns a disk with a snapshot at index 1 and two log files that hold entries 2 to 5. The
// last record has no entries.
func filled(t testing.TB) *memfs.Disk {
	disk := memfs.New()
	l, _, _ := open(t, disk.Mount())
	write(t, l, base(1, true), entry(2, 10), entry(3, 10), base(3, false), entry(4, 10), entry(5, 10))
	write(t, l, Update{Mark: Mark{Term: 1, Revision: 5}})
	l.Close()
	return disk
}

func names(disk *memfs.Disk) string {
	return strings.ReplaceAll(strings.Join(slices.Sorted(maps.Keys(disk.Files())), " "), dir+"/", "")
}

func TestEntriesAreReplacedAndCompacted(t *testing.T) {
	disk := filled(t)
	l, s, snapshot := open(t, disk.Mount())
	if snapshot != "state 1" || len(s.Entries) != 4 || string(s.Note) != "note" || s.Damage != nil {
		t.Fatalf("Open = %q, %+v; want state 1, 4 entries, the note and no damage", snapshot, s)
	}
	c := write(t, l, entry(4, 100<<10), base(4, false), entry(5, 7))
	if err := c.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, s, snapshot = open(t, disk.Mount())
	if snapshot != "state 4" || s.LastIndex() != 5 || len(s.Entries[0].Data) != 7 || names(disk) != "3.log 3.snap" {
		t.Errorf("after compaction: %q, %+v, %s; want state 4, entry 5 and only 3.log and 3.snap", snapshot, s, names(disk))
	}
}

// A fuse is a file system that simulates a crash just before the nth sync, where n is syncs.
type fuse struct {
	vfs.FS
	disk  *memfs.Disk
	syncs int
}

type fusedFile struct {
	vfs.File
	fuse *fuse
}

func (f *fuse) burn() {
	f.syncs--
	if f.syncs == 0 {
		f.disk.Kill()
	}
}

func (f *fuse) OpenFile(path string, flag int) (vfs.File, error) {
	file, err := f.FS.OpenFile(path, flag)
	return fusedFile{file, f}, err
}

func (f *fuse) SyncDir(dir string) error { f.burn(); return f.FS.SyncDir(dir) }
func (f fusedFile) Sync() error          { f.fuse.burn(); return f.File.Sync() }

// A crash at any sync loses no entry that Write acknowledged or Open returned, and is never
// reported as damage.
func TestCrashAtEverySync(t *testing.T) {
	for seed := range uint64(60) {
		random, disk := rand.New(rand.NewPCG(seed, 0)), filled(t)
		known := uint64(5)
		for range 8 {
			f := &fuse{FS: disk.Mount(), disk: disk}
			l, s, snapshot := open(t, f)
			if s == nil || s.Damage != nil || s.LastIndex() < known || snapshot != fmt.Sprint("state ", s.PriorIndex) {
				t.Fatalf("seed %d: want an undamaged log up to at least entry %d, got %+v, snapshot %q, files %s", seed, known, s, snapshot, names(disk))
			}
			known = s.LastIndex()
			f.syncs = random.IntN(12)
			for f.syncs > 0 {
				u := []Update{base(known+9, true), base(known, false), entry(known+1, 3<<random.IntN(15))}[min(random.IntN(8), 2)]
				_, c, err := l.Write([]Update{u})
				if err == nil {
					known = u.Revision
				}
				if c != nil && random.IntN(2) == 0 {
					c.Run(t.Context())
				}
			}
			disk.Kill()
			if random.IntN(2) == 0 {
				disk.PowerFail(random)
			}
		}
	}
}

func TestRecordsAfterAFailedSyncOutlastAReboot(t *testing.T) {
	for _, size := range []int{10, 100 << 10} { // the larger record spans several blocks of the journal
		disk := filled(t)
		l, _, _ := open(t, disk.Mount())
		disk.SetSyncFailure(syscall.ENOSPC)
		if _, _, err := l.Write([]Update{entry(6, size)}); !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
		disk.Kill()
		disk.Repair()
		l, s, _ := open(t, disk.Mount())
		if s.LastIndex() != 6 {
			t.Fatalf("the log in the page cache ends with entry %d, want 6", s.LastIndex())
		}
		write(t, l, entry(7, 10), entry(8, 10))
		l.Close()
		disk.Reboot()
		if _, s, _ := open(t, disk.Mount()); s.Damage != nil || s.LastIndex() != 8 {
			t.Errorf("a record of %d bytes: the log ends with entry %d; damage: %v; want 8 and no damage", size, s.LastIndex(), s.Damage)
		}
	}
}

func TestChangedByteIsFoundOrHarmless(t *testing.T) {
	disk := filled(t)
	for path, size := range disk.Files() {
		for offset := int64(0); offset < size; offset += 3 {
			bad := disk.Clone()
			bad.Corrupt(path, offset)
			_, s, _ := open(t, bad.Mount())
			if s.Damage == nil && (s.LastIndex() != 5 || offset < size-30) {
				t.Fatalf("undetected corruption in %s, byte %d of %d: %+v", path, offset, size, s)
			}
			if s.Damage != nil && !strings.Contains(s.Damage.Error(), path) {
				t.Fatalf("%s, byte %d: %v, want the error to mention the file", path, offset, s.Damage)
			}
		}
	}
}

func TestMissingFileIsDamageUntilReplaced(t *testing.T) {
	for _, missing := range []string{"1.snap", "1.log"} {
		disk := filled(t)
		fsys := disk.Mount()
		fsys.Remove(filepath.Join(dir, missing))
		open(t, fsys)
		l, s, _ := open(t, fsys)
		if s.Damage == nil {
			t.Fatalf("without %s: %+v, want damage reported", missing, s)
		}
		write(t, l, base(9, true))
		_, s, _ = open(t, fsys)
		if s.Damage != nil || s.LastIndex() != 9 || !strings.HasSuffix(names(disk), "2.log.damaged 3.log 3.snap") {
			t.Errorf("after a new snapshot: %+v, %s; want index 9, no damage and the old files renamed to .damaged", s, names(disk))
		}
	}
}

func TestFailedWriteIsRepeatedInANewFile(t *testing.T) {
	disk := filled(t)
	l, _, _ := open(t, disk.Mount())
	disk.SetCapacity(disk.Used() + 50)
	for range 2 {
		if n, _, err := l.Write([]Update{entry(6, 100)}); n != 0 || !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("Write on a full disk = %d, %v, want 0 and ENOSPC", n, err)
		}
	}
	disk.SetCapacity(0)
	write(t, l, entry(6, 100), entry(7, 1))
	if _, s, _ := open(t, disk.Mount()); s.Damage != nil || s.LastIndex() != 7 || names(disk) != "1.log 1.snap 2.log 3.log" {
		t.Errorf("after the retry: %+v, %s; want index 7, no damage and a new 3.log", s, names(disk))
	}
}

func putRecords(t testing.TB, fsys vfs.FS, name string, records ...[]byte) {
	w := newRecordWriter(nil)
	for _, record := range records {
		w.add(record)
	}
	if err := vfs.ReplaceFile(fsys, filepath.Join(dir, name), w.framed.Bytes()); err != nil {
		t.Fatal(err)
	}
}

func TestLaterVersionIsRefusedAndLeftAlone(t *testing.T) {
	disk := filled(t)
	putRecords(t, disk.Mount(), "2.log", appendNumbers([]byte(logMagic), formatVersion+1))
	_, _, err := Open(disk.Mount(), dir, func([]byte) error { return nil })
	if !errors.Is(err, ErrVersion) || names(disk) != "1.log 1.snap 2.log" {
		t.Errorf("Open = %v with files %s, want ErrVersion and unchanged files", err, names(disk))
	}
}

func TestFilesThatAreSetAsideAreNotRead(t *testing.T) {
	disk := filled(t)
	if found, err := SetAside(disk.Mount(), dir); !found || err != nil {
		t.Fatalf("SetAside = %v, %v, want true, nil", found, err)
	}
	l, s, _ := open(t, disk.Mount())
	write(t, l, base(1, true))
	if s != nil || names(disk) != "1.log.old 1.snap.old 2.log.old 3.log 3.snap" {
		t.Errorf("state %v, files %s; want no state and the old files renamed to .old", s, names(disk))
	}
}

func TestFilesArePrivate(t *testing.T) {
	own := filepath.Join(t.TempDir(), "exact", "X")
	l, _, err := Open(vfs.OS{}, own, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	write(t, l, base(1, true), entry(2, 1))
	for name, want := range map[string]fs.FileMode{"..": 0o700, ".": 0o700, "1.log": 0o600, "1.snap": 0o600} {
		if info, err := os.Stat(filepath.Join(own, name)); err != nil || info.Mode().Perm() != want {
			t.Errorf("Stat(%s) = %v, %v, want mode %v", name, info, err, want)
		}
	}
}

// FuzzOpen checks that Open returns only consecutive entries. The input is used as an update and as
// a snapshot header, both with valid checksums, and as a raw log file.
func FuzzOpen(f *testing.F) {
	u := entry(4, 3)
	f.Add(u.append(nil))
	f.Add([]byte{1, 1, 2, 16, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		disk, salt := filled(t), make([]byte, saltBytes)
		logs, snapshots, raw := disk.Mount(), disk.Clone().Mount(), disk.Clone().Mount()
		putRecords(t, logs, "2.log", append(appendNumbers(appendHeader(logMagic, 2), 3), salt...), append(appendNumbers(salt, 1), b...))
		putRecords(t, snapshots, "1.snap", append(appendHeader(snapshotMagic, 1), b...), appendNumbers(nil, recordEnd, 0))
		vfs.ReplaceFile(raw, dir+"/2.log", b)
		for _, fsys := range []vfs.FS{logs, snapshots, raw} {
			_, s, err := Open(fsys, dir, func([]byte) error { return nil })
			if err != nil {
				continue
			}
			for i, e := range s.Entries {
				if e.GetIndex() != s.PriorIndex+1+uint64(i) {
					t.Fatalf("entry %d follows %d", e.GetIndex(), s.PriorIndex+uint64(i))
				}
			}
		}
	})
}
