// SPDX-License-Identifier: Apache-2.0

//go:build !linux && !darwin && !freebsd && !windows

package vfs

func (OS) Free(string) (int64, error) { return Unlimited, nil }
