// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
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
	f, err := os.Open(HostsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return IdentityOf(ctx, name, strings.NewReader(""), SystemLookup)
	}
	if err != nil {
		return Identity{}, fmt.Errorf("host: %w", err)
	}
	defer f.Close()
	return IdentityOf(ctx, name, f, SystemLookup)
}

// IdentityOf builds the Identity of name from the given contents of /etc/hosts and the given
// resolver.
func IdentityOf(ctx context.Context, name string, hosts io.Reader, lookup Lookup) (Identity, error) {
	id := Identity{Hostname: name}
	lines, err := ParseHosts(hosts)
	if err != nil {
		return id, err
	}
	for _, l := range lines {
		l.File = HostsFile
		if slices.ContainsFunc(l.Names, func(n string) bool { return strings.EqualFold(n, name) }) {
			id.Hosts = append(id.Hosts, l)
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
	return id, nil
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

// ParseHosts parses the contents of /etc/hosts. Like the resolver, it skips lines whose first word
// is not an address.
func ParseHosts(r io.Reader) ([]HostsLine, error) {
	var all []HostsLine
	err := eachLine(r, func(n int, line string) error {
		line, _, _ = strings.Cut(line, "#")
		f := strings.Fields(line)
		if len(f) < 2 {
			return nil
		}
		if a, err := netip.ParseAddr(f[0]); err == nil {
			all = append(all, HostsLine{Line: n, Addr: a, Names: f[1:]})
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("host: %s: %w", HostsFile, err)
	}
	return all, nil
}
