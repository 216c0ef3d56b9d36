// SPDX-License-Identifier: Apache-2.0

package memfs

import (
	"errors"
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
