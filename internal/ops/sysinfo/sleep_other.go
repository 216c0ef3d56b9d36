// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package sysinfo

import "time"

// Suspended is 0, as only Linux is asked for how long the machine has been suspended.
func Suspended() time.Duration { return 0 }
