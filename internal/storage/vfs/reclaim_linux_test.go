// SPDX-License-Identifier: Apache-2.0

package vfs

import (
	"bufio"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// testSize is the length of the test files. They are sparse, apart from one byte at each end.
const testSize = 3*reclaimStepSize + 1000

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func gradualDir(t *testing.T) string {
	dir := t.TempDir()
	if !FreesGradually(dir) {
		t.Skip("the temporary directory is not on a local file system with enough free space")
	}
	return dir
}

// A testFile lets a test observe a file's length even after the file has been removed and closed.
// It holds an O_PATH descriptor, which does not count as a reader.
type testFile struct {
	t      *testing.T
	path   string
	handle *os.File
}

func newTestFile(t *testing.T, dir, name string) testFile {
	path := filepath.Join(dir, name)
	must(t, os.WriteFile(path, []byte("a"), 0o600))
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	_, err = f.WriteAt([]byte("z"), testSize-1)
	must(t, errors.Join(err, f.Close()))
	handle, err := os.OpenFile(path, unix.O_PATH, 0)
	must(t, err)
	t.Cleanup(func() { handle.Close() })
	return testFile{t, path, handle}
}

func (f testFile) open(flag int) *os.File {
	opened, err := os.OpenFile(f.path, flag, 0)
	must(f.t, err)
	f.t.Cleanup(func() { opened.Close() })
	return opened
}

func (f testFile) length() int64 {
	info, err := f.handle.Stat()
	must(f.t, err)
	return info.Size()
}

func (f testFile) expectLength(want int64) {
	f.t.Helper()
	if got := f.length(); got != want {
		f.t.Fatalf("%s has %d bytes, want %d", filepath.Base(f.path), got, want)
	}
}

// removeInto unlinks the file and adds it to q. No goroutine is started, so the test calls q.round to free
// the space.
func (f testFile) removeInto(q *reclaimQueue) *removedFile {
	dir, err := openParent(f.path)
	must(f.t, err)
	removed := newRemovedFile(f.open(os.O_WRONLY), dir, true)
	f.t.Cleanup(removed.close)
	must(f.t, os.Remove(f.path))
	q.files = append(q.files, removed)
	return removed
}

func newTestQueue() *reclaimQueue {
	return &reclaimQueue{hasFreeSpace: func(*os.File) bool { return true }}
}

// A fakeDir is a directory whose Sync calls the function.
type fakeDir func() error

func (d fakeDir) Sync() error { return d() }
func (fakeDir) Close() error  { return nil }

func TestQueue(t *testing.T) {
	dir := gradualDir(t)

	t.Run("frees one step per round", func(t *testing.T) {
		q, f := newTestQueue(), newTestFile(t, dir, "log")
		removed := f.removeInto(q)
		var lengths []int64
		for len(q.files) > 0 && len(lengths) < 10 {
			if pause := q.round(); pause < minReclaimPause {
				t.Errorf("pause = %v, want at least %v", pause, minReclaimPause)
			}
			lengths = append(lengths, f.length())
		}
		if want := []int64{3 * reclaimStepSize, 2 * reclaimStepSize, reclaimStepSize, reclaimStepSize}; !slices.Equal(lengths, want) {
			t.Errorf("the lengths are %v, want %v", lengths, want)
		}
		if !errors.Is(removed.file.Close(), os.ErrClosed) {
			t.Error("the file is still open")
		}
	})

	t.Run("takes larger steps when it falls behind", func(t *testing.T) {
		q, f := newTestQueue(), newTestFile(t, dir, "log")
		f.removeInto(q).rounds = speedUpRounds
		q.round()
		f.expectLength(2 * reclaimStepSize)
	})

	t.Run("syncs the removal before the first step", func(t *testing.T) {
		q, f := newTestQueue(), newTestFile(t, dir, "log")
		var lengthAtSync int64
		removed := f.removeInto(q)
		removed.dir.Close()
		removed.dir = fakeDir(func() error {
			lengthAtSync = f.length()
			return nil
		})
		q.round()
		if lengthAtSync != testSize {
			t.Errorf("the directory was synced at a file length of %d, want %d", lengthAtSync, testSize)
		}
		f.expectLength(3 * reclaimStepSize)
	})

	t.Run("only closes a file whose removal cannot be synced", func(t *testing.T) {
		q, f := newTestQueue(), newTestFile(t, dir, "log")
		removed := f.removeInto(q)
		removed.dir.Close()
		removed.dir = fakeDir(func() error { return unix.EIO })
		q.round()
		f.expectLength(testSize)
		if len(q.files) != 0 {
			t.Error("the file is still queued")
		}
	})

	t.Run("frees whole files on a nearly full disk", func(t *testing.T) {
		q := newTestQueue()
		newTestFile(t, dir, "log").removeInto(q)
		second := newTestFile(t, dir, "snapshot")
		second.removeInto(q)
		q.round()
		q.hasFreeSpace = func(*os.File) bool { return len(q.files) < 2 }
		if pause := q.round(); pause != 0 || len(q.files) != 1 {
			t.Fatalf("%d files are left and the pause is %v, want 1 and 0", len(q.files), pause)
		}
		// With enough free space again, the next file is freed gradually.
		q.round()
		second.expectLength(3 * reclaimStepSize)
	})

	// Each of these starts to read a file, and returns a function that stops reading.
	readers := map[string]func(testFile) (stop func()){
		"a descriptor": func(f testFile) func() {
			reader := f.open(os.O_RDONLY)
			return func() { reader.Close() }
		},
		"a mapping": func(f testFile) func() {
			reader := f.open(os.O_RDONLY)
			defer reader.Close()
			memory, err := unix.Mmap(int(reader.Fd()), 0, testSize, unix.PROT_READ, unix.MAP_SHARED)
			must(f.t, err)
			return func() { unix.Munmap(memory) }
		},
		"another process": readInAnotherProcess,
	}
	for name, startReading := range readers {
		t.Run("waits for "+name, func(t *testing.T) {
			q, read, next := newTestQueue(), newTestFile(t, dir, "backup"), newTestFile(t, dir, "log")
			stop := startReading(read)
			removed := read.removeInto(q)
			next.removeInto(q)
			q.round()
			read.expectLength(testSize)
			next.expectLength(3 * reclaimStepSize)
			if removed.pending.Load() != 0 {
				t.Error("the space of a file with a reader counts as free")
			}
			stop()
			q.round()
			read.expectLength(3 * reclaimStepSize)
		})
	}

	t.Run("leaves a file to a reader that stays", func(t *testing.T) {
		q, f := newTestQueue(), newTestFile(t, dir, "backup")
		f.open(os.O_RDONLY)
		f.removeInto(q)
		for round := 0; round < maxReaderRounds && len(q.files) > 0; round++ {
			q.round()
		}
		f.expectLength(testSize)
		if len(q.files) != 0 {
			t.Error("the file is still queued")
		}
	})
}

// readInAnotherProcess starts a shell that keeps the file open until its input is closed.
func readInAnotherProcess(f testFile) (stop func()) {
	shell := exec.Command("sh", "-c", `exec 3<"$0"; echo opened; read line`, f.path)
	in, err := shell.StdinPipe()
	must(f.t, err)
	out, err := shell.StdoutPipe()
	must(f.t, errors.Join(err, shell.Start()))
	stop = func() {
		in.Close()
		shell.Wait()
	}
	f.t.Cleanup(stop)
	_, err = bufio.NewReader(out).ReadString('\n')
	must(f.t, err)
	return stop
}

func TestRemoval(t *testing.T) {
	dir := gradualDir(t)

	t.Run("keeps a file with another link whole", func(t *testing.T) {
		f, link := newTestFile(t, dir, "snapshot"), filepath.Join(dir, "restore-point")
		must(t, os.Link(f.path, link))
		must(t, RemoveGradually(f.path))
		AwaitFrees(t.Context())
		f.expectLength(testSize)
		must(t, RemoveGradually(link))
		AwaitFrees(t.Context())
		f.expectLength(reclaimStepSize)
	})

	t.Run("keeps a file whole for its reader", func(t *testing.T) {
		f := newTestFile(t, dir, "backup")
		reader := f.open(os.O_RDONLY)
		must(t, RemoveGradually(f.path))
		AwaitFrees(t.Context())
		last, err := io.ReadAll(io.NewSectionReader(reader, testSize-1, 1))
		if string(last) != "z" {
			t.Errorf("last byte = %q, %v; want z", last, err)
		}
	})

	t.Run("keeps the target of a symbolic link whole", func(t *testing.T) {
		f, link := newTestFile(t, dir, "target"), filepath.Join(dir, "symlink")
		must(t, os.Symlink(f.path, link))
		must(t, RemoveGradually(link))
		AwaitFrees(t.Context())
		f.expectLength(testSize)
	})

	t.Run("frees a replaced file only if the rename succeeds", func(t *testing.T) {
		old, next := newTestFile(t, dir, "dump"), newTestFile(t, dir, "dump.partial")
		if RenameGradually(filepath.Join(dir, "missing"), old.path) == nil {
			t.Fatal("a missing file was renamed")
		}
		AwaitFrees(t.Context())
		old.expectLength(testSize)
		must(t, RenameGradually(next.path, old.path))
		AwaitFrees(t.Context())
		old.expectLength(reclaimStepSize)
		next.expectLength(testSize)
	})

	t.Run("frees a temporary file whose directory is gone", func(t *testing.T) {
		inner := filepath.Join(dir, "upload")
		must(t, os.Mkdir(inner, 0o700))
		f := newTestFile(t, inner, "temporary")
		opened := f.open(os.O_RDWR)
		must(t, os.RemoveAll(inner))
		CloseGradually(opened)
		AwaitFrees(t.Context())
		f.expectLength(reclaimStepSize)
	})

	t.Run("only closes a file that has a name", func(t *testing.T) {
		f := newTestFile(t, dir, "source")
		CloseGradually(f.open(os.O_RDWR))
		AwaitFrees(t.Context())
		f.expectLength(testSize)
	})
}

func TestOnlyLocalDisksWithFreeSpaceAreGradual(t *testing.T) {
	const block = 4096
	for _, c := range []struct {
		disk unix.Statfs_t
		want bool
	}{
		{unix.Statfs_t{Type: unix.EXT4_SUPER_MAGIC, Bsize: block, Bavail: minFreeSpace / block}, true},
		{unix.Statfs_t{Type: unix.EXT4_SUPER_MAGIC, Bsize: block, Bavail: minFreeSpace/block - 1}, false},
		{unix.Statfs_t{Type: unix.NFS_SUPER_MAGIC, Bsize: block, Bavail: minFreeSpace}, false},
		{unix.Statfs_t{Type: unix.OVERLAYFS_SUPER_MAGIC, Bsize: block, Bavail: minFreeSpace}, false},
	} {
		if got := allowsGradual(&c.disk); got != c.want {
			t.Errorf("allowsGradual for type %#x with %d free blocks = %t, want %t", c.disk.Type, c.disk.Bavail, got, c.want)
		}
	}
}

func TestSpaceIsPendingUntilItIsFreed(t *testing.T) {
	dir := gradualDir(t)
	f := newTestFile(t, dir, "log")
	var stat unix.Stat_t
	must(t, unix.Stat(f.path, &stat))
	// Block the directory sync, so that the queue cannot start to free the file.
	resume := make(chan error)
	removed := f.removeInto(newTestQueue())
	removed.dir.Close()
	removed.dir = fakeDir(func() error { return <-resume })
	enqueueRemoved(uint64(stat.Dev), removed)
	if got := PendingFrees(dir); got == 0 {
		t.Error("no space is pending before the first step")
	}
	close(resume)
	AwaitFrees(t.Context())
	if got := PendingFrees(dir); got != 0 {
		t.Errorf("%d bytes are still pending", got)
	}
	f.expectLength(reclaimStepSize)
}
