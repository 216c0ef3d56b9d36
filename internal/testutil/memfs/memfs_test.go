// SPDX-License-Identifier: Apache-2.0

package memfs

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/storage/vfs"
)

func TestHangHoldsWrites(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*Disk)
		want error
	}{"repair": {(*Disk).Repair, nil}, "kill": {(*Disk).Kill, syscall.EIO}} {
		synctest.Test(t, func(t *testing.T) {
			disk := New()
			fs := disk.Mount()
			fs.MkdirAll("/state")
			disk.Hang()
			began := time.Now()
			time.AfterFunc(time.Hour, func() {
				if first := disk.FirstFault(); !first.Equal(began) {
					t.Errorf("%s: the first fault is at %v, want %v", name, first, began)
				}
				c.end(disk)
			})
			err := vfs.ReplaceFile(fs, "/state/file", []byte("text"))
			if !errors.Is(err, c.want) || time.Since(began) != time.Hour {
				t.Errorf("%s: write = %v after %v, want %v after 1h", name, err, time.Since(began), c.want)
			}
		})
	}
}

// A power failure keeps a prefix of the unsynced writes, and may tear the last of them. The test computes the expected
// content with the same random numbers.
func TestPowerFailureKeepsABeginningOfTheWrites(t *testing.T) {
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		want := bytes.Repeat([]byte{'s'}, random.IntN(20))
		n := &inode{data: bytes.Clone(want)}
		var writes []write
		for i := range random.IntN(8) {
			w := write{offset: random.Int64N(30), truncates: random.IntN(4) == 0}
			if !w.truncates {
				w.bytes = bytes.Repeat([]byte{byte('a' + i)}, random.IntN(10))
			}
			n.change(w)
			writes = append(writes, w)
		}
		n.powerFail(rand.New(rand.NewPCG(seed, 1)))

		random = rand.New(rand.NewPCG(seed, 1))
		writes = writes[:random.IntN(len(writes)+1)]
		for i, w := range writes {
			if i == len(writes)-1 {
				w.tear(random, want)
			}
			want = w.applyTo(want)
		}
		if !bytes.Equal(n.data, want) {
			t.Fatalf("seed %d: the file has %q, want %q", seed, n.data, want)
		}
	}
}

func TestFailedSyncLosesItsBytes(t *testing.T) {
	const path = "/state/file"
	boots := map[string]func(*Disk){
		"reboot":        (*Disk).Reboot,
		"power failure": func(d *Disk) { d.PowerFail(rand.New(rand.NewPCG(1, 1))) },
	}
	for name, boot := range boots {
		disk := New()
		expect := func(when, want string) {
			t.Helper()
			if got, err := vfs.ReadFile(disk.Mount(), path); string(got) != want {
				t.Errorf("%s: %s the file has %q (%v), want %q", name, when, got, err, want)
			}
		}
		disk.Mount().MkdirAll("/state")
		vfs.ReplaceFile(disk.Mount(), path, []byte("old"))
		f, _ := disk.Mount().OpenFile(path, os.O_RDWR)

		disk.SetSyncFailure(syscall.ENOSPC)
		f.WriteAt([]byte("LOST"), 2)
		if err := f.Sync(); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%s: the first sync returns %v, want ENOSPC", name, err)
		}
		if err := f.Sync(); err != nil {
			t.Errorf("%s: the second sync has nothing to write, and returns %v", name, err)
		}
		disk.Repair()
		disk.Kill()
		expect("for the next process", "olLOST")

		f, _ = disk.Mount().OpenFile(path, os.O_RDWR)
		f.WriteAt([]byte("O"), 3) // this byte has stayed in the page cache
		f.DropCache(4, 1)
		f.WriteAt([]byte("S"), 4)
		f.WriteAt([]byte("new"), 6)
		if err := f.Sync(); err != nil {
			t.Fatal(err)
		}
		boot(disk)
		expect("after the boot", "old\x00S\x00new")
	}
}

func TestRebootKeepsUnsyncedWrites(t *testing.T) {
	disk := New()
	disk.Mount().MkdirAll("/state")
	f, _ := disk.Mount().OpenFile("/state/file", os.O_RDWR|os.O_CREATE)
	f.WriteAt([]byte("text"), 0)
	disk.Reboot()
	disk.PowerFail(rand.New(rand.NewPCG(1, 1)))
	if got, err := vfs.ReadFile(disk.Mount(), "/state/file"); string(got) != "text" {
		t.Errorf("the file has %q (%v), want text", got, err)
	}
}

func TestRewriteSavesTheBytesOfAFailedSync(t *testing.T) {
	for _, size := range []int{0, 10, 64 << 10, 4<<20 + 10} { // the largest file is rewritten in two chunks
		disk := New()
		disk.Mount().MkdirAll("/state")
		f, _ := disk.Mount().OpenFile("/state/file", os.O_RDWR|os.O_CREATE)
		want := bytes.Repeat([]byte("x"), size)
		f.WriteAt(want, 0)
		disk.SetSyncFailure(syscall.ENOSPC)
		f.Sync()
		disk.Repair()
		if err := vfs.Rewrite(f); err != nil {
			t.Fatal(err)
		}
		disk.Reboot()
		if got, _ := vfs.ReadFile(disk.Mount(), "/state/file"); !bytes.Equal(got, want) {
			t.Errorf("%d of %d bytes are left", bytes.Count(got, []byte("x")), size)
		}
	}
}
