// SPDX-License-Identifier: Apache-2.0

// Package sysinfo reads facts about this machine: its interfaces, routes and multicast memberships,
// its sockets and the processes that own them, its hostname, and its memory and CPU limits.
//
// The package never changes the system. Only ProbePacketSizes sends data, on a connection that the
// caller supplies, and only ProbeUnixSocket opens a connection. The sources, and the commands that
// show the same information, are:
//
//	interfaces      the Go runtime (rtnetlink on Linux)
//	Routes          /proc/net/route, /proc/net/ipv6_route   what route -n prints
//	RouteTo         rtnetlink RTM_GETROUTE                  what ip route get prints
//	Memberships     /proc/net/igmp, /proc/net/igmp6         what netstat -gn prints
//	ParseSockets    /proc/net/{tcp,tcp6,udp,udp6}           what netstat -an prints
//	OwnersOf        /proc/PID/fd                            what netstat -p prints
//	Identify        the resolver, /etc/hosts
//	MaxPacketSize   TCP_INFO                                what ss -ti prints
//	MemoryBounds    /proc/meminfo, cgroups, getrlimit       what free and ulimit print
//	CPUQuota        cgroups
//
// Each text source has a parser that takes an io.Reader, separate from the code that opens the
// file. RouteTo queries the kernel instead, because /proc shows only one routing table and no
// policy rules.
//
// No function needs privileges, with one exception: without root or CAP_SYS_PTRACE, the owner of a
// socket is visible only if it is one of the user's own processes. ErrHidden reports that case.
//
// The package is written for Linux. On other systems Interfaces and Identify work, and the other
// functions return zero values or an error that wraps errors.ErrUnsupported.
//
// The parsers accept lines of up to 64 KiB and tables of up to 1,048,576 rows. All functions are
// safe for concurrent use.
//
// Good files to start with are:
//
//   - parse.go: the line and table parsing that the other files share.
//   - routes.go: a typical parser of /proc, with routes_linux.go for the kernel query.
//   - owners.go: how a port is traced to its process.
//   - resources.go: the memory and CPU limits, which build on cgroup.go.
package sysinfo
