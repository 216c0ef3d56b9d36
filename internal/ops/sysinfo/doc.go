// SPDX-License-Identifier: Apache-2.0

// Package sysinfo reads facts about this machine: its interfaces, routes and multicast memberships,
// its sockets and the processes that own them, its hostname, and its memory and CPU limits.
//
// The package never changes the system. Only ProbePacketSizes sends data, on a connection that the
// caller supplies, and only ProbeUnixSocket opens a connection. The sources, and the commands that
// show the same information, are:
//
//	interfaces      the Go runtime (rtnetlink on Linux)
//	Routes          rtnetlink RTM_GETROUTE                  what route -n prints
//	RouteTo         rtnetlink RTM_GETROUTE                  what ip route get prints
//	Memberships     /proc/net/igmp, /proc/net/igmp6         what netstat -gn prints
//	OwnersOf        /proc/net/{tcp,udp}, /proc/PID/fd       what netstat -anp prints
//	Identify        the resolver, /etc/hosts
//	MaxPacketSize   TCP_INFO                                what ss -ti prints
//	MemoryBounds    /proc/meminfo, cgroups, getrlimit       what free and ulimit print
//	CPUQuota        cgroups
//
// No function needs privileges, with one exception: without root or CAP_SYS_PTRACE, the owner of a
// socket is visible only if it is one of the user's own processes. ErrHidden reports that case.
//
// The package is written for Linux. On other systems Interfaces and Identify work, and the other
// functions return zero values or an error.
//
// All functions are safe for concurrent use.
//
// Good files to start with are:
//
//   - routes_linux.go: the queries of the routing tables.
//   - owners.go: how a port is traced to its process.
//   - resources.go: the memory and CPU limits, which build on cgroup.go.
package sysinfo
