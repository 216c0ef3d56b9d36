// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
)

// An Identity is this machine's hostname and the addresses that it resolves to. This matters
// because some programs announce the address of their own hostname to peers, and Debian's
// /etc/hosts maps the hostname to a loopback address (127.0.1.1).
type Identity struct {
	Hostname string       `json:"hostname"`
	Addrs    []netip.Addr `json:"addrs"`           // the resolver's answer; may be empty
	Error    string       `json:"error,omitempty"` // why the name did not resolve
	Hosts    []HostsLine  `json:"hosts,omitempty"` // the lines of /etc/hosts that list the hostname
}

// Loopback reports whether the hostname resolves, but only to loopback addresses.
func (i Identity) Loopback() bool {
	return len(i.Addrs) > 0 && !slices.ContainsFunc(i.Addrs, func(a netip.Addr) bool { return !a.IsLoopback() })
}

// A HostsLine is one line of /etc/hosts.
type HostsLine struct {
	File  string     `json:"file"`
	Line  int        `json:"line"`
	Addr  netip.Addr `json:"addr"`
	Names []string   `json:"names"`
}

// A Lookup resolves a name to its addresses, as net.Resolver.LookupNetIP does for the network "ip".
type Lookup func(ctx context.Context, name string) ([]netip.Addr, error)

// SystemLookup resolves name with the system's resolver. It returns IPv4 addresses in their 4-byte
// form, and removes duplicates.
func SystemLookup(ctx context.Context, name string) (all []netip.Addr, err error) {
	list, err := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	for _, a := range list { // addresses from /etc/hosts arrive IPv4-mapped, and twice
		if a = a.Unmap(); !slices.Contains(all, a) {
			all = append(all, a)
		}
	}
	return all, err
}

// HostsFile is the system's table of static host names.
const HostsFile = "/etc/hosts"

// Identify returns this machine's hostname and its addresses. If the name does not resolve, that is
// reported in Identity.Error and not as an error.
func Identify(ctx context.Context) (Identity, error) {
	name, err := os.Hostname()
	if err != nil {
		return Identity{}, fmt.Errorf("host: name: %w", err)
	}
	hosts, err := os.ReadFile(HostsFile)
	if unlessMissing(err) != nil {
		return Identity{}, fmt.Errorf("host: %w", err)
	}
	return IdentityOf(ctx, name, string(hosts), SystemLookup), nil
}

// IdentityOf builds the Identity of name from the given contents of /etc/hosts and the given
// resolver.
func IdentityOf(ctx context.Context, name, hosts string, lookup Lookup) Identity {
	id := Identity{Hostname: name}
	for i, line := range strings.Split(hosts, "\n") {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) < 2 || !slices.ContainsFunc(words[1:], func(n string) bool { return strings.EqualFold(n, name) }) {
			continue
		}
		// Like the resolver, skip a line whose first word is not an address.
		if a, err := netip.ParseAddr(words[0]); err == nil {
			id.Hosts = append(id.Hosts, HostsLine{File: HostsFile, Line: i + 1, Addr: a, Names: words[1:]})
		}
	}
	addrs, err := lookup(ctx, name)
	if err != nil {
		id.Error = LookupError(err)
	}
	for _, a := range addrs {
		if a = a.Unmap(); !slices.Contains(id.Addrs, a) {
			id.Addrs = append(id.Addrs, a)
		}
	}
	return id
}

// LookupError returns a short explanation of why a name did not resolve, without the queried name
// and the connection details that a DNS error includes.
func LookupError(err error) string {
	d := (*net.DNSError)(nil)
	switch {
	case !errors.As(err, &d):
		return err.Error()
	case d.IsNotFound:
		return "there is no such name"
	case d.Server != "":
		return "the name server " + d.Server + " gives no answer"
	}
	return d.Err
}
