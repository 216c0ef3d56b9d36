// SPDX-License-Identifier: Apache-2.0

package vfs

import "golang.org/x/sys/unix"

// DropCache ignores errors, because a file system that refuses the advice offers no alternative.
func (f osFile) DropCache(offset, length int64) {
	unix.Fadvise(int(f.Fd()), offset, length, unix.FADV_DONTNEED)
}
