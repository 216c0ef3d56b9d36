// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package sysinfo

import "time"

// Suspended returns 0, because the time spent suspended is available only on Linux.
func Suspended() time.Duration { return 0 }
