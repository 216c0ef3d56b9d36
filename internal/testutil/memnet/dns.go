// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// Name sets the addresses of a DNS name. Dialling the name connects to the first address.
func (n *Net) Name(name string, addrs ...netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.names[name] = slices.Clone(addrs)
}

// LookupNetIP resolves a name like net.Resolver.LookupNetIP. It takes no time and is not affected
// by network faults.
func (n *Net) LookupNetIP(_ context.Context, _, name string) ([]netip.Addr, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.names[name]) == 0 {
		return nil, notFound(name)
	}
	return slices.Clone(n.names[name]), nil
}

// LookupSRV always reports "no such host", because the network has no SRV records.
func (n *Net) LookupSRV(_ context.Context, _, _, name string) (string, []*net.SRV, error) {
	return "", nil, notFound(name)
}

func notFound(name string) error {
	return &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

// resolve replaces the name in "name:port" with its first address. It returns addr unchanged if the
// name is not registered.
func (n *Net) resolve(addr string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if host, port, ok := strings.Cut(addr, ":"); ok && len(n.names[host]) > 0 {
		return net.JoinHostPort(n.names[host][0].String(), port)
	}
	return addr
}
