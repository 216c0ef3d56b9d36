// SPDX-License-Identifier: Apache-2.0

package memfs

import (
	"bytes"
	"errors"
	"math/rand/v2"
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
				t.Errorf("%s: %v after %v", name, err, time.Since(began))
			}
		})
	}
}

// The model keeps the synced bytes and the later writes apart, and draws the same numbers as the file.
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
		if len(writes) > 0 {
			writes[len(writes)-1].tear(random)
		}
		for _, w := range writes {
			want = w.applyTo(want)
		}
		if !bytes.Equal(n.data, want) {
			t.Fatalf("seed %d: the file has %q, want %q", seed, n.data, want)
		}
	}
}
