// SPDX-License-Identifier: Apache-2.0

package vfs

import "golang.org/x/sys/windows"

func (OS) Free(dir string) (int64, error) {
	name, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return 0, err
	}
	var free uint64
	err = windows.GetDiskFreeSpaceEx(name, &free, nil, nil)
	return int64(free), err
}

// OnDifferentDisks reports whether two paths are known to be in different file systems.
func OnDifferentDisks(string, string) bool { return false }
