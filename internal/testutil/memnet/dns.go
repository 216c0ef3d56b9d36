// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// Name replaces the addresses of a DNS name. A dial of the name goes to the first.
func (n *Net) Name(name string, addrs ...netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.names[name] = slices.Clone(addrs)
}

// LookupNetIP is that of net.Resolver. It takes no time, and no fault of the network affects it.
func (n *Net) LookupNetIP(_ context.Context, _, name string) ([]netip.Addr, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.names[name]) == 0 {
		return nil, notFound(name)
	}
	return slices.Clone(n.names[name]), nil
}

// LookupSRV is that of net.Resolver. There are no such records.
func (n *Net) LookupSRV(_ context.Context, _, _, name string) (string, []*net.SRV, error) {
	return "", nil, notFound(name)
}

func notFound(name string) error {
	return &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

// resolve turns "name:port" into what is dialled.
func (n *Net) resolve(addr string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if host, port, ok := strings.Cut(addr, ":"); ok && len(n.names[host]) > 0 {
		return net.JoinHostPort(n.names[host][0].String(), port)
	}
	return addr
}
