// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package preflight

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Do calls f with the file permissions of the account, so that the kernel decides as it will for the
// service, by access lists too. Only f's own goroutine has them. If the account is nil, or this
// process is not root's, f has the permissions of the process.
func (a *Account) Do(f func()) error {
	if a == nil || os.Geteuid() != 0 {
		f()
		return nil
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with the goroutine, and runs no other
		if err := a.becomeOnThread(); err != nil {
			done <- fmt.Errorf("the permissions of user %s cannot be taken: %w", a.Name, err)
			return
		}
		f()
		done <- setOnThread(unix.SYS_SETRESUID, 0) // Go keeps the main thread alive, and /proc/self shows its user
	}()
	return <-done
}

// becomeOnThread uses raw system calls, since those of package syscall change all threads.
func (a *Account) becomeOnThread() error {
	groups := []uint32{uint32(a.GID)}
	for _, id := range a.Groups {
		groups = append(groups, uint32(id))
	}
	_, _, errno := unix.RawSyscall(unix.SYS_SETGROUPS, uintptr(len(groups)), uintptr(unsafe.Pointer(&groups[0])), 0)
	if errno != 0 {
		return errno
	}
	return cmp.Or(setOnThread(unix.SYS_SETRESGID, a.GID), setOnThread(unix.SYS_SETRESUID, a.UID))
}

// setOnThread sets the real and the effective id. The saved one stays root's.
func setOnThread(call uintptr, id int) error {
	const unchanged = ^uintptr(0)
	if _, _, errno := unix.RawSyscall(call, uintptr(id), uintptr(id), unchanged); errno != 0 {
		return errno
	}
	return nil
}

// access asks the kernel whether the user of this thread may use a file.
func access(path string, mode uint32) error {
	return unix.Access(path, mode)
}
