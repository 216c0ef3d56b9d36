// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/regions/jcs/link"
)

// announcementValidity is for how long a member's word counts that it listens at an address.
// It is less than a JVM takes from its start to its listener, so that no Java node
// has the address by then.
const announcementValidity = 300 * time.Millisecond

// MayDial returns nil if the mesh may send its own first bytes to an address, which
// would end the listener of a Java node. An address of the configuration or of DNS
// may be a Java node's, and that of a member may have become one's.
func (e *endpoint) MayDial(ctx context.Context, addr string) error {
	if time.Since(e.Net.Discoverer.HeardAt(addr)) < announcementValidity {
		return nil
	}
	if e.Java != nil && slices.Contains(e.c.TcpServers, addr) {
		if err := e.Java.Links.Probe(ctx, addr); !errors.Is(err, link.ErrUnspoken) {
			return err
		}
	}
	err := e.prober.Probe(ctx, addr)
	if errors.Is(err, link.ErrUnspoken) && !e.expectsJava() {
		return errNoResponse
	}
	return err
}

func (e *endpoint) expectsJava() bool {
	return e.Java != nil || !e.c.Secured() || len(e.c.TcpServers) > 0
}

// errNoResponse stands for link.ErrUnspoken where nothing suggests a Java node, as in a cluster made by invitation.
var errNoResponse = errors.New("the process there accepts connections, but does not answer: it is frozen, or another program")

// JavaNode reports whether a member has turned out to be a Java node.
func (e *endpoint) JavaNode(addrs []string) bool {
	return e.Java != nil && len(addrs) == 1 && e.Java.Links.Java(addrs[0])
}

// RefusedAt is given an address at which a dial has reached a process, and has then been refused or given up.
func (e *endpoint) RefusedAt(addr string) {
	if e.replicator != nil {
		e.replicator.Views.Refused(addr)
	}
}

func (e *endpoint) RefusedDial(from netip.Addr, why error) { e.hosts.NoteForeignDial(from, why) }
func (e *endpoint) Faults() []cache.Fault                  { return e.n.Mesh().Faults }
