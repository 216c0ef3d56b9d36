// SPDX-License-Identifier: Apache-2.0

//go:build unix

package demo

import (
	"os/signal"
	"syscall"
)

// allowBackground lets the demo run as a background job. With SIGTTIN ignored, a read from the
// terminal fails instead of suspending the process.
func allowBackground() { signal.Ignore(syscall.SIGTTIN) }
