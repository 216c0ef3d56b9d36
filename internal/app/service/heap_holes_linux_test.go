// SPDX-License-Identifier: Apache-2.0

package service

import (
	"bytes"
	"runtime"
	"runtime/debug"
	"testing"
)

func TestFreedBufferLeavesAHole(t *testing.T) {
	debug.FreeOSMemory()
	size := longestHole() + 32*mib
	buffer := bytes.Repeat([]byte{1}, int(size))
	during := longestHole()
	runtime.KeepAlive(buffer)
	debug.FreeOSMemory()
	if after := longestHole(); during >= size || after < size-8*mib { // later allocations may take its first pages
		t.Errorf("longest hole = %d bytes while a buffer of %d is live, and %d after freeing it; want about the buffer's size only afterwards", during, size, after)
	}
}
