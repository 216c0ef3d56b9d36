// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// FileLimit returns this process's limits on open files and sockets. soft is the limit in force,
// and hard is the maximum to which the process may raise it.
func FileLimit() (soft, hard uint64, err error) {
	var l unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l); err != nil {
		return 0, 0, fmt.Errorf("host: file limit: %w", err)
	}
	return l.Cur, l.Max, nil
}

// FileLimitOf returns another process's hard limit on open files. If prlimit is not permitted, it
// reads /proc/PID/limits instead. That file is world-readable unless /proc is mounted with hidepid,
// in which case the error wraps fs.ErrPermission or fs.ErrNotExist.
func FileLimitOf(pid int) (hard uint64, err error) {
	var l unix.Rlimit
	if err = unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &l); err == nil {
		return l.Max, nil
	}
	if errors.Is(err, fs.ErrPermission) {
		// Package procfs reports only the soft limits.
		var limits []byte
		if limits, err = os.ReadFile(fmt.Sprintf("/proc/%d/limits", pid)); err == nil {
			_, row, _ := strings.Cut(string(limits), "Max open files")
			_, err = fmt.Sscan(row, &l.Cur, &hard)
		}
	}
	if err != nil {
		return 0, fmt.Errorf("host: file limit of pid %d: %w", pid, err)
	}
	return hard, nil
}

// InMemory reports whether path exists and is on a tmpfs or ramfs, whose contents a reboot
// discards.
func InMemory(path string) bool {
	var st unix.Statfs_t
	return unix.Statfs(path, &st) == nil && (uint32(st.Type) == unix.TMPFS_MAGIC || uint32(st.Type) == unix.RAMFS_MAGIC)
}

// totalRAM returns the machine's memory in bytes, or 0 if it is unknown. It prefers /proc/meminfo
// to the system call, because LXC replaces that file with the container's figures.
func totalRAM(root fs.FS) int64 {
	if kib := parsePositive(valueOf(readText(root, "proc/meminfo"), "MemTotal:")); kib > 0 {
		return kib << 10
	}
	// Fall back to the system call, because systemd's ProcSubset=pid hides /proc/meminfo.
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 0
	}
	return int64(info.Totalram) * int64(info.Unit)
}

// memoryRlimits returns the soft limits RLIMIT_DATA and RLIMIT_AS in bytes. 0 means no limit.
func memoryRlimits() (data, addressSpace int64) {
	soft := func(resource int) int64 {
		var l unix.Rlimit
		if err := unix.Getrlimit(resource, &l); err != nil || l.Cur > math.MaxInt64 {
			return 0
		}
		return int64(l.Cur)
	}
	return soft(unix.RLIMIT_DATA), soft(unix.RLIMIT_AS)
}

// peerPID returns the PID of the process at the other end of c, or 0 if it is unknown. It asks the
// kernel, so it works even if that process is not responding.
func peerPID(c *net.UnixConn) (pid int) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0
	}
	raw.Control(func(fd uintptr) {
		if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			pid = int(cred.Pid)
		}
	})
	return pid
}
