// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// maxMemberAddrs limits the addresses kept per member. A host rarely has more interfaces than this
// in one discovery group.
const maxMemberAddrs = 8

// maxAddr limits the length of "host:port": the longest host name, plus brackets, a colon and five
// digits.
const maxAddr = maxHost + 8

// A memberAddr is an address at which a member can be dialed.
type memberAddr struct {
	addr     string // host:port
	heard    time.Time
	loopback bool
}

// putAddr adds addr to list or refreshes its time, and reports whether it is new. If the list is
// full, the least recently heard address is dropped.
func putAddr(list []memberAddr, addr string, now time.Time) (_ []memberAddr, changed bool) {
	if i := slices.IndexFunc(list, func(p memberAddr) bool { return p.addr == addr }); i >= 0 {
		if now.After(list[i].heard) {
			list[i].heard = now
		}
		return list, false
	}
	if len(list) >= maxMemberAddrs {
		i := 0
		for j, p := range list {
			if p.heard.Before(list[i].heard) {
				i = j
			}
		}
		list = slices.Delete(list, i, i+1)
	}
	return append(list, memberAddr{addr: addr, heard: now, loopback: isLoopback(addr)}), true
}

// expireAddrs drops the addresses that were last heard at least timeout before the newest address.
func expireAddrs(list []memberAddr, timeout time.Duration) (_ []memberAddr, changed bool) {
	var newest time.Time
	for _, p := range list {
		newest = later(newest, p.heard)
	}
	n := len(list)
	list = slices.DeleteFunc(list, func(p memberAddr) bool { return newest.Sub(p.heard) >= timeout })
	return list, len(list) != n
}

// sortedAddrs returns the addresses in the order in which to dial them. Loopback addresses come
// last, unless preferLoopback is set because this host has no other interfaces. Within each class,
// the most recently heard address comes first.
func sortedAddrs(list []memberAddr, preferLoopback bool) []string {
	list = slices.Clone(list)
	slices.SortFunc(list, func(a, b memberAddr) int {
		if a.loopback != b.loopback {
			if a.loopback == preferLoopback {
				return -1
			}
			return 1
		}
		return cmp.Or(b.heard.Compare(a.heard), strings.Compare(a.addr, b.addr))
	})
	addrs := make([]string, len(list))
	for i, p := range list {
		addrs[i] = p.addr
	}
	return addrs
}

// validAddr reports whether "host:port" could be dialled.
func validAddr(addr string) bool {
	if len(addr) > maxAddr {
		return false
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	n, err := strconv.ParseUint(port, 10, 16)
	return err == nil && n > 0 && validHost(host)
}

// validHost reports whether host is a unicast IP address or a plausible host name.
func validHost(host string) bool {
	if a, err := netip.ParseAddr(host); err == nil {
		return !a.IsUnspecified() && !a.IsMulticast()
	}
	return host != "" && !strings.ContainsFunc(host, func(r rune) bool {
		return r <= ' ' || r == 0x7f || strings.ContainsRune(`:/\[]@%`, r)
	})
}

// isLoopback reports whether "host:port" is a loopback address.
func isLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	if a, err := netip.ParseAddr(host); err == nil {
		return a.Unmap().IsLoopback()
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	return host == "localhost" || strings.HasSuffix(host, ".localhost")
}
