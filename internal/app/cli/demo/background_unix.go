// SPDX-License-Identifier: Apache-2.0

//go:build unix

package demo

import (
	"os/signal"
	"syscall"
)

// allowBackground makes a read of the terminal fail in a background job, which it would otherwise stop.
func allowBackground() { signal.Ignore(syscall.SIGTTIN) }
