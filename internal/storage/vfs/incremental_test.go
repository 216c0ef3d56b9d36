// SPDX-License-Identifier: Apache-2.0

package vfs

import (
	"io"
	"testing"
)

func TestLongFileIsSyncedAsItGrows(t *testing.T) {
	w := Incremental(io.Discard, func() error { return io.ErrShortWrite })
	for i := range 6 {
		_, err := w.Write(make([]byte, syncStep/2))
		if synced := err != nil; synced != (i%2 == 1) {
			t.Errorf("write %d = %v, want the sync's error on exactly every second write", i, err)
		}
	}
}
