// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package vfs

// DropCache does nothing, since only Linux is known to need it.
func (osFile) DropCache(offset, length int64) {}
