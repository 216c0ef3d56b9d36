// SPDX-License-Identifier: Apache-2.0

//go:build unix

package service

import (
	"os"

	"golang.org/x/sys/unix"
)

// disableCoreDumps keeps the system from writing the memory of this process,
// with its secrets, to a core file or to a program that collects them. Unlike
// PR_SET_DUMPABLE it leaves /proc/PID readable for the user of the process,
// which lateral doctor needs.
func disableCoreDumps() error { return unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}) }

// writable reports whether this user may make files in a directory.
func writable(dir string) bool { return unix.Access(dir, unix.W_OK|unix.X_OK) == nil }

func readableByAll(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&0o004 != 0
}
