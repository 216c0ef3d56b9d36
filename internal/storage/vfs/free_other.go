// SPDX-License-Identifier: Apache-2.0

//go:build !linux && !darwin && !freebsd && !windows

package vfs

func (OS) Free(string) (int64, error) { return Unlimited, nil }

// OnDifferentDisks reports whether two paths are known to be in different file systems.
func OnDifferentDisks(string, string) bool { return false }
