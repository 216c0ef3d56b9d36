// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"fmt"
	"net"
	"slices"
	"sync"

	"lateral/internal/storage/remote/masters"
)

// A masterFence keeps valkey-go's Cluster client away from masters that have been replaced, but do
// not know that yet. The client takes the layout from whichever node answers first, so it could
// return to such a server. With the fence its request fails, and it reads the layout again.
type masterFence struct {
	deposed sync.Map // node IDs by address
}

func (f *masterFence) blocks(addr string) bool {
	_, deposed := f.deposed.Load(addr)
	return deposed
}

// update fences off each previous or reported master that is not a current master. A server is
// released when it stops claiming slots, becomes a master again, or is removed from the Cluster.
func (f *masterFence) update(previous, current masters.Claims, reports []masters.ClaimsReport) {
	candidates, harmless := map[string]string{}, current.Addrs()
	for addr, id := range f.deposed.Range {
		candidates[addr.(string)] = id.(string)
	}
	for _, claim := range previous {
		candidates[claim.Addr] = claim.Node
	}
	for _, r := range reports {
		isMaster := false
		for _, claim := range r.Claims {
			candidates[claim.Addr] = claim.Node
			isMaster = isMaster || claim.Addr == r.From
		}
		if !isMaster {
			harmless = append(harmless, r.From)
		}
	}
	for addr, id := range candidates {
		isMember := slices.ContainsFunc(reports, func(r masters.ClaimsReport) bool {
			_, listed := r.Epochs[id]
			return listed
		})
		// A current master may have several addresses.
		isCurrent := slices.ContainsFunc(current, func(c masters.Claim) bool { return c.Node == id })
		if isMember && !isCurrent && !slices.Contains(harmless, addr) {
			f.deposed.Store(addr, id)
		} else {
			f.deposed.Delete(addr)
		}
	}
}

func (f *masterFence) guard(addr string, socket net.Conn) net.Conn {
	return fencedSocket{socket, f, addr}
}

// A fencedSocket refuses to send while its server is fenced off.
type fencedSocket struct {
	net.Conn
	fence *masterFence
	addr  string
}

func (s fencedSocket) Write(p []byte) (int, error) {
	if s.fence.blocks(s.addr) {
		return 0, fmt.Errorf("%s has been replaced by a failover", s.addr)
	}
	return s.Conn.Write(p)
}
