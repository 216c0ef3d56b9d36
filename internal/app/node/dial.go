// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/regions/jcs/link"
)

// announcementValidity is how long a member's announcement proves that the member listens at an
// address. It is shorter than the time that a JVM needs to start and open its listener, so no Java
// node can have taken over the address in between.
const announcementValidity = 300 * time.Millisecond

// MayDial returns nil if it is safe to start the mesh's handshake with an address. The handshake
// bytes would kill the listener of a Java node. An address from the configuration or from DNS may
// belong to a Java node, and a Java node may have taken over a member's address, so MayDial probes
// the address unless it was just announced. It also keeps a host that has moved away from its former peers.
func (e *endpoint) MayDial(ctx context.Context, addr string) error {
	if time.Since(e.Net.Discoverer.HeardAt(addr)) < announcementValidity {
		return nil
	}
	listed := slices.Contains(e.c.TcpServers, addr)
	if err := e.remembered.MayDial(addr); err != nil && !listed {
		return err
	}
	if e.Java != nil && listed {
		if err := e.Java.Links.Probe(ctx, addr); !errors.Is(err, link.ErrJavaNotEnabled) {
			return err
		}
	}
	err := e.prober.Probe(ctx, addr)
	if errors.Is(err, link.ErrJavaNotEnabled) && !e.expectsJava() {
		return errNoResponse
	}
	return err
}

func (e *endpoint) expectsJava() bool {
	return e.Java != nil || !e.c.Secured() || len(e.c.TcpServers) > 0
}

// errNoResponse replaces link.ErrJavaNotEnabled, whose text mentions Java nodes, where none is expected,
// as in a cluster formed by invitation.
var errNoResponse = errors.New("the process there accepts connections, but does not respond: it is frozen, or is a different program")

// JavaNode reports whether the member with these addresses has turned out to be a Java node.
func (e *endpoint) JavaNode(addrs []string) bool {
	return e.Java != nil && len(addrs) == 1 && e.Java.Links.IsJavaAddr(addrs[0])
}

// RefusedAt tells the replicator that a dial reached a process at addr, but was then rejected or
// abandoned.
func (e *endpoint) RefusedAt(addr string) {
	if e.replicator != nil {
		e.replicator.Views.Refused(addr)
	}
}

func (e *endpoint) RefusedDial(from netip.Addr, why error) { e.hosts.NoteForeignDial(from, why) }
func (e *endpoint) Faults() []cache.Fault                  { return e.n.Mesh().Faults }
