// SPDX-License-Identifier: Apache-2.0

package vfs

import "golang.org/x/sys/unix"

// DiskOf returns where a file is stored.
func (OS) DiskOf(path string) (Disk, error) {
	var s unix.Stat_t
	if err := unix.Stat(path, &s); err != nil {
		return Disk{}, err
	}
	// Older kernels and some sandboxes do not report the mount, which then stays 0.
	var x unix.Statx_t
	unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_MNT_ID, &x)
	return Disk{Device: uint64(s.Dev), Mount: x.Mnt_id, Inode: s.Ino}, nil
}
