// SPDX-License-Identifier: Apache-2.0

//go:build darwin || freebsd

package vfs

import "golang.org/x/sys/unix"

// DiskOf returns where a file is stored.
func (OS) DiskOf(path string) (Disk, error) {
	var s unix.Stat_t
	err := unix.Stat(path, &s)
	return Disk{Device: uint64(s.Dev), Inode: s.Ino}, err
}
