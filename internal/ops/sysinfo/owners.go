// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"slices"
	"sort"
	"strconv"

	"github.com/prometheus/procfs"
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
	owners, err := ownersIn(procfs.DefaultMountPoint, proto, addr, port)
	if err != nil {
		err = fmt.Errorf("host: owner of %s port %d: %w", proto, port, err)
	}
	return owners, err
}

// ownersIn implements OwnersOf for the proc file system that is mounted at dir.
func ownersIn(dir, proto string, addr netip.Addr, port uint16) (owners []Process, err error) {
	proc, err := procfs.NewFS(dir)
	if err != nil {
		return nil, err
	}
	sockets, err := boundSockets(proc, proto)
	if err != nil {
		return nil, err
	}
	// Collect the conflicting sockets under the names that they have in /proc/PID/fd.
	uids := map[string]uint64{}
	addr = addr.Unmap().WithZone("")
	for _, s := range sockets {
		overlaps := !addr.IsValid() || addr.IsUnspecified() || s.LocalAddr.IsUnspecified() || s.LocalAddr.Equal(addr.AsSlice())
		// A TCP connection does not block a new listener, because Go sets SO_REUSEADDR.
		if overlaps && s.LocalPort == uint64(port) && (proto == "udp" || s.St == tcpListen) {
			uids[fmt.Sprintf("socket:[%d]", s.Inode)] = s.UID
		}
	}
	if len(uids) == 0 {
		return nil, ErrFree
	}
	processes, err := proc.AllProcs()
	if err != nil {
		return nil, err
	}
	sort.Sort(processes)
	hidden := maps.Clone(uids)
	for _, p := range processes {
		open, _ := p.FileDescriptorTargets() // an error means no permission, or the process has exited
		held := slices.DeleteFunc(open, func(file string) bool { _, conflicts := uids[file]; return !conflicts })
		if len(held) > 0 {
			name, _ := p.Comm()
			owners = append(owners, Process{PID: p.PID, Name: name})
		}
		for _, socket := range held {
			delete(hidden, socket)
		}
	}
	// A socket that was not found belongs to a process that this user may not inspect.
	for socket, uid := range hidden {
		return owners, fmt.Errorf("%s of uid %d: %w", socket, uid, ErrHidden)
	}
	return owners, nil
}

// tcpListen is the kernel's number for the state of a listening socket (net/tcp_states.h).
const tcpListen = 10

// boundSockets returns the IPv4 and IPv6 sockets of a protocol.
func boundSockets(proc procfs.FS, proto string) (procfs.NetIPSocket, error) {
	switch proto {
	case "tcp":
		//lint:ignore SA1019 Netlink is faster, but needs the module tcp_diag, and this runs once for a diagnosis.
		four, err4 := proc.NetTCP()
		//lint:ignore SA1019 The same holds for IPv6.
		six, err6 := proc.NetTCP6()
		return procfs.NetIPSocket(append(four, six...)), cmp.Or(err4, unlessMissing(err6))
	case "udp":
		four, err4 := proc.NetUDP()
		six, err6 := proc.NetUDP6()
		return procfs.NetIPSocket(append(four, six...)), cmp.Or(err4, unlessMissing(err6))
	}
	return nil, errors.New("the protocol must be tcp or udp")
}

// unlessMissing ignores the error for a missing file. A kernel without IPv6 has no tables for it.
func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
