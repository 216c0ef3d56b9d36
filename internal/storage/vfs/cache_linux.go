// SPDX-License-Identifier: Apache-2.0

package vfs

import "golang.org/x/sys/unix"

// DropCache implements File. It ignores errors, because there is no alternative if the file system
// rejects the advice.
func (f osFile) DropCache(offset, length int64) {
	unix.Fadvise(int(f.Fd()), offset, length, unix.FADV_DONTNEED)
}
