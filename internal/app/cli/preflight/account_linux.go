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

// Do calls f with the account's file permissions, so that the kernel makes the same access
// decisions as it will for the service, including ACLs. Goroutines that f starts do not get these
// permissions. If the account is nil or this process is not running as root, f runs with the
// permissions of the process.
func (a *Account) Do(f func()) error {
	if a == nil || os.Geteuid() != 0 {
		f()
		return nil
	}
	done := make(chan error)
	go func() {
		// The thread is never unlocked, so that no other goroutine runs with the changed
		// credentials.
		runtime.LockOSThread()
		if err := a.becomeOnThread(); err != nil {
			done <- fmt.Errorf("the permissions of user %s cannot be taken: %w", a.Name, err)
			return
		}
		f()
		// Switch back to root. Go terminates a locked thread when its goroutine exits, except for
		// the main thread. If this is that thread, /proc/self would keep showing the wrong user.
		done <- setOnThread(unix.SYS_SETRESUID, 0)
	}()
	return <-done
}

// becomeOnThread switches the current thread to the account's user and groups. It uses raw system
// calls, because the wrappers in package syscall change all threads.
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

// setOnThread sets the real and the effective user or group ID of the current thread. The saved ID
// stays root's, so the thread can switch back.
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
