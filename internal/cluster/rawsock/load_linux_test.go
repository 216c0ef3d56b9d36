// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestRunnableThreads(t *testing.T) {
	for text, want := range map[string]int{"0.20 0.18 0.12 3/80 11206\n": 3, "41.00 9.10 3.02 117/2080 7\n": 117, "0.00 0.00 0.00 0/0 0\n": 0, "": 0, "0.20 0.18": 0} {
		if got, ok := runnableThreads([]byte(text)); got != want || ok != (want > 0) {
			t.Errorf("runnableThreads(%q) = %d, %t, want %d", text, got, ok, want)
		}
	}
}

func TestOnlyTheKernelsFilesAreOpened(t *testing.T) {
	for path, want := range map[string]bool{"/proc/self/stat": true, "/dev/null": false, "/proc/missing": false} {
		fd := openKernelFile(path)
		if isOpen := unix.Close(fd) == nil; isOpen != want {
			t.Errorf("openKernelFile(%q) = %d, want open = %v", path, fd, want)
		}
	}
}
