// SPDX-License-Identifier: Apache-2.0

package remembered

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/netconn"
)

// Links survive the loss of multicast, and remembered peers bring them back after a restart. But a new
// host would not find the cluster, so the loss is reported.
//
// A peer counts as unheard only if it has been heard before, which rules out peers that have always
// been reached in another way. A silent peer is also asked to announce itself, because its own
// AnnounceInterval may be longer than this node's.

// These times are in announce intervals.
const (
	askAfter     = 1.25
	unheardAfter = 3.5
	// A peer that this process has never heard has already ignored several requests.
	neverHeardAfter = 1
)

// A multicastListener holds what reviewMulticast remembers between its calls.
type multicastListener struct {
	askedAt time.Time
	counts  discovery.Counts // at askedAt
	cause   string           // why peers are unheard, or ""
}

// hear records the time of a peer's latest announcement, which may be zero.
func (b *book) hear(p *peer, at time.Time) {
	if at.After(p.heardAt) {
		b.dirty = b.dirty || !p.Heard || p.Unheard
		p.heardAt, p.Heard, p.Unheard = at, true, false
	}
}

// reviewMulticast updates which of the linked peers are unheard.
func (k *Keeper) reviewMulticast(now time.Time) {
	interval := cmp.Or(k.e.Config.AnnounceInterval, discovery.DefaultAnnounceInterval)
	var silent []string // the addresses of the silent peers
	var askedAt time.Time
	k.update(func() {
		askedAt = k.listener.askedAt
		for _, p := range k.book.peers {
			if !p.up || len(p.Addrs) == 0 {
				continue
			}
			if p.Java == "" {
				k.book.hear(p, k.e.Discoverer.AnnouncedAt(cache.NodeID(p.ID)))
			}
			silence := min(now.Sub(p.heardAt), now.Sub(p.Since)).Seconds() / interval.Seconds()
			ask, limit := askAfter, unheardAfter
			if p.heardAt.IsZero() {
				ask, limit = neverHeardAfter/4.0, neverHeardAfter
			}
			if !p.Heard || silence <= ask && !p.Unheard || k.isOwnHost(p.Addrs[0]) {
				continue
			}
			silent = append(silent, p.Addrs[0])
			if silence > limit && !p.Unheard {
				p.Unheard, k.book.dirty = true, true
			}
		}
	})
	if len(silent) == 0 || now.Sub(askedAt) < interval/2 {
		return
	}
	counts, cause := k.e.Discoverer.Heard(), k.interfaceFault()
	k.update(func() {
		l := &k.listener
		// The counters show what became of the previous request, if that was a recent one.
		switch recent := now.Sub(l.askedAt) < 2*interval; {
		case cause != "" || !recent:
		case counts.Failed > l.counts.Failed:
			cause = "this host cannot send its announcements, so its firewall probably blocks outgoing UDP to " + k.scope.Group
		case counts.Own == l.counts.Own:
			cause = "this host does not hear its own announcements either, so its firewall probably blocks incoming UDP to " + k.scope.Group
		}
		*l = multicastListener{now, counts, cause}
	})
	k.e.Discoverer.Solicit()
	if k.java != nil {
		k.java.Introduce(silent)
	}
}

func (k *Keeper) isOwnHost(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return k.e.Process.HasIP(host)
}

// interfaceFault returns what is wrong with the interfaces that discovery uses, or "".
func (k *Keeper) interfaceFault() string {
	var used []string
	interfaces := k.e.Conn.Status()
	for _, s := range interfaces {
		if s.Reason != "" {
			return s.Interface + ": " + s.Reason
		}
		used = append(used, s.Addr.String())
	}
	// A route may have moved discovery to another network than the links use.
	elsewhere := ""
	for _, l := range k.e.Mesh.MemberList().Links() {
		local := netconn.IP(l.LocalAddr().String())
		switch {
		case local.IsLoopback() || local == netconn.IP(l.RemoteAddr().String()):
		case slices.Contains(used, local.String()):
			return ""
		default:
			elsewhere = local.String()
		}
	}
	if elsewhere == "" || len(used) != 1 {
		return ""
	}
	return fmt.Sprintf("discovery uses %s (%s), but the links use the address %s", interfaces[0].Interface, used[0], elsewhere)
}

// Unheard lists the linked peers whose announcements have stopped, and the cause if it is known.
func (k *Keeper) Unheard() (names []string, cause string) {
	if k == nil {
		return nil, ""
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range k.book.peers {
		if p.up && p.Unheard {
			names, cause = append(names, p.Name), k.listener.cause
		}
	}
	slices.Sort(names)
	return names, cause
}
