// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package loopback

import "syscall"

// childAttr: only Linux ends processes with their parent. Elsewhere they go on
// if the parent is killed.
func childAttr() *syscall.SysProcAttr { return nil }
