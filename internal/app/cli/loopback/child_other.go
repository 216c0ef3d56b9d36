// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package loopback

import "syscall"

// childAttr returns nil, because only Linux can kill a child with its parent. On other systems the
// children keep running if the parent is killed.
func childAttr() *syscall.SysProcAttr { return nil }
