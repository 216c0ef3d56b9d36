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

// entry is an update whose revision is the index of its entry.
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
			t.Fatal(n, err)
		}
		if due != nil {
			c = due
		}
	}
	return c
}

// filled has a snapshot at 1 and two logs, with the entries up to 5 and a last record without any.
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
		t.Fatalf("%q, %+v", snapshot, s)
	}
	c := write(t, l, entry(4, 100<<10), base(4, false), entry(5, 7))
	if err := c.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, s, snapshot = open(t, disk.Mount())
	if snapshot != "state 4" || s.LastIndex() != 5 || len(s.Entries[0].Data) != 7 || names(disk) != "3.log 3.snap" {
		t.Errorf("%q, %+v, %s", snapshot, s, names(disk))
	}
}

// A fuse ends the process before a sync.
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

// What Write or Open has returned is never lost, and no crash looks like damage.
func TestCrashAtEverySync(t *testing.T) {
	for seed := range uint64(60) {
		random, disk := rand.New(rand.NewPCG(seed, 0)), filled(t)
		known := uint64(5)
		for range 8 {
			f := &fuse{FS: disk.Mount(), disk: disk}
			l, s, snapshot := open(t, f)
			if s == nil || s.Damage != nil || s.LastIndex() < known || snapshot != fmt.Sprint("state ", s.PriorIndex) {
				t.Fatalf("seed %d: after %d: %+v, %q, %s", seed, known, s, snapshot, names(disk))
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
			t.Fatalf("the page cache has entry %d", s.LastIndex())
		}
		write(t, l, entry(7, 10), entry(8, 10))
		l.Close()
		disk.Reboot()
		if _, s, _ := open(t, disk.Mount()); s.Damage != nil || s.LastIndex() != 8 {
			t.Errorf("a record of %d bytes: the log ends with entry %d; damage: %v", size, s.LastIndex(), s.Damage)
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
				t.Fatalf("%s, byte %d of %d: %+v", path, offset, size, s)
			}
			if s.Damage != nil && !strings.Contains(s.Damage.Error(), path) {
				t.Fatalf("%s, byte %d: %v", path, offset, s.Damage)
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
			t.Fatalf("without %s: %+v", missing, s)
		}
		write(t, l, base(9, true))
		_, s, _ = open(t, fsys)
		if s.Damage != nil || s.LastIndex() != 9 || !strings.HasSuffix(names(disk), "2.log.damaged 3.log 3.snap") {
			t.Errorf("%+v, %s", s, names(disk))
		}
	}
}

func TestFailedWriteIsRepeatedInANewFile(t *testing.T) {
	disk := filled(t)
	l, _, _ := open(t, disk.Mount())
	disk.SetCapacity(disk.Used() + 50)
	for range 2 {
		if n, _, err := l.Write([]Update{entry(6, 100)}); n != 0 || !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(n, err)
		}
	}
	disk.SetCapacity(0)
	write(t, l, entry(6, 100), entry(7, 1))
	if _, s, _ := open(t, disk.Mount()); s.Damage != nil || s.LastIndex() != 7 || names(disk) != "1.log 1.snap 2.log 3.log" {
		t.Errorf("%+v, %s", s, names(disk))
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
		t.Error(err, names(disk))
	}
}

func TestFilesThatAreSetAsideAreNotRead(t *testing.T) {
	disk := filled(t)
	if found, err := SetAside(disk.Mount(), dir); !found || err != nil {
		t.Fatal(found, err)
	}
	l, s, _ := open(t, disk.Mount())
	write(t, l, base(1, true))
	if s != nil || names(disk) != "1.log.old 1.snap.old 2.log.old 3.log 3.snap" {
		t.Error(s, names(disk))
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
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
}

// FuzzOpen gives its input valid checksums, as updates and as a snapshot's header, and also takes it for a whole file.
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
