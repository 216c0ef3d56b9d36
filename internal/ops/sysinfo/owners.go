// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

// Errors that OwnersOf wraps, for callers to test with errors.Is.
var (
	// ErrFree means that no socket holds the port.
	ErrFree = errors.New("no socket holds it")
	// ErrHidden means that a socket holds the port, but its process belongs to another user. Seeing
	// the process requires root or CAP_SYS_PTRACE.
	ErrHidden = errors.New("its process is not visible without root (or CAP_SYS_PTRACE)")
)

// A Process identifies a process that holds a socket.
type Process struct {
	PID  int    `json:"pid"`
	Name string `json:"name"` // the kernel's short name, at most 15 bytes
}

// String prints the process as netstat does: "3706/java".
func (p Process) String() string { return strconv.Itoa(p.PID) + "/" + p.Name }

// OwnerOf returns the process that holds the port, the one with the smallest
// pid if there are several. See OwnersOf.
func OwnerOf(proto string, addr netip.Addr, port uint16) (Process, error) {
	all, err := OwnersOf(proto, addr, port)
	if len(all) == 0 {
		return Process{}, err
	}
	return all[0], nil
}

// OwnersOf returns the processes whose sockets would conflict with a new socket on addr and port.
// For "tcp" these are the listeners, and for "udp" all sockets bound to the port, of which there
// may be several. A zero or unspecified addr matches any address.
//
// The error wraps ErrFree if there is no such socket. It wraps ErrHidden if an owner cannot be
// seen, in which case the visible owners are returned too.
func OwnersOf(proto string, addr netip.Addr, port uint16) ([]Process, error) {
	p, err := systemProcfs()
	if err != nil {
		return nil, fmt.Errorf("host: owner of %s port %d: %w", proto, port, err)
	}
	return p.ownersOf(proto, addr, port)
}

func (p procfs) ownersOf(proto string, addr netip.Addr, port uint16) ([]Process, error) {
	what := fmt.Sprintf("host: owner of %s port %d", proto, port)
	if proto != "tcp" && proto != "udp" {
		return nil, fmt.Errorf("%s: the protocol must be tcp or udp", what)
	}
	all, err := p.sockets("net")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	// /proc/net identifies each socket by its inode. Collect the inodes of the conflicting sockets,
	// and then look for them among the open files of all processes.
	want := map[uint64]bool{}
	uid := -1
	for _, s := range all {
		if s.conflictsWith(proto, addr, port) {
			want[s.Inode] = false
			uid = s.UID
		}
	}
	if len(want) == 0 {
		return nil, fmt.Errorf("%s: %w", what, ErrFree)
	}
	pids, err := p.socketHolders(want)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	var owners []Process
	for _, pid := range pids {
		owners = append(owners, p.process(pid))
	}
	// A socket that was not found belongs to a process that this user may not inspect.
	for inode, seen := range want {
		if !seen {
			return owners, fmt.Errorf("%s: socket %d of uid %d: %w", what, inode, uid, ErrHidden)
		}
	}
	return owners, nil
}

// socketHolders returns the sorted PIDs of the processes that have one of the given sockets open.
// The keys of the map are socket inodes, and socketHolders sets the value to true for each socket
// that it finds. It skips processes that have exited or may not be inspected.
func (p procfs) socketHolders(want map[uint64]bool) ([]int, error) {
	dir, err := os.ReadDir(string(p))
	if err != nil {
		return nil, err
	}
	var pids []int
	for _, e := range dir {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		inodes, _ := p.socketInodes(pid) // an error means no permission, or the process has exited
		held := false
		for _, inode := range inodes {
			if _, ok := want[inode]; ok {
				want[inode], held = true, true
			}
		}
		if held {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	return pids, nil
}

// socketInodes returns the inodes of the sockets that a process has open.
func (p procfs) socketInodes(pid int) ([]uint64, error) {
	fds := p.path(strconv.Itoa(pid), "fd")
	d, err := os.Open(fds)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	names, err := d.Readdirnames(maxRows)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	var all []uint64
	for _, n := range names {
		to, err := os.Readlink(fds + "/" + n)
		if err != nil {
			continue // the descriptor has been closed since it was listed
		}
		if inode, ok := socketInode(to); ok {
			all = append(all, inode)
		}
	}
	return all, nil
}

// socketInode parses the target of a /proc/PID/fd link that refers to a socket: "socket:[12345]".
func socketInode(link string) (uint64, bool) {
	s, ok := strings.CutPrefix(link, "socket:[")
	if !ok {
		return 0, false
	}
	s, ok = strings.CutSuffix(s, "]")
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseUint(s, 10, 64)
	return n, err == nil
}

// process returns the Process for pid. Its Name is empty if it cannot be read.
func (p procfs) process(pid int) Process {
	name, _ := os.ReadFile(p.path(strconv.Itoa(pid), "comm"))
	return Process{PID: pid, Name: strings.TrimRight(string(name), "\n")}
}
