// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
)

// linkTimeout is how long join waits for the first link.
const linkTimeout = 10 * time.Second

// awaitPeers waits for the node to link with a peer, and prints the outcome of the join.
//
// The callback canDoWithoutPeer reports whether the join can succeed without a link. If it cannot,
// and there is no link, awaitPeers returns console.No. If peerIsUp is set, another host is known to
// be running, so awaitPeers waits for the link even if none is required.
func (c *joinCmd) awaitPeers(ctx context.Context, s *console.Streams, m *localMember, peerIsUp bool, canDoWithoutPeer func(*cache.Status) bool) error {
	st := new(cache.Status)
	m.awaitStatus(ctx, linkTimeout, func(now *cache.Status) bool {
		st = now
		return len(peersOf(st)) > 0 || (canDoWithoutPeer(st) && !peerIsUp)
	})
	// A link does not yet mean that the node was admitted. Wait for that too, to report what
	// happened to the host's settings.
	if len(peersOf(st)) > 0 && isEntering(st) {
		st = m.awaitEntry(ctx, st)
	}
	if st.Order != nil && st.Order.Brought != nil && !m.change.isEmpty() {
		printSettingsOutcome(s, st.Order.Brought)
	}
	// A repeated join leaves the flags alone, because the operator may be changing them one host at a time.
	if m.path != "" && !m.change.isEmpty() && len(peersOf(st)) > 0 && st.Order != nil && !isEntering(st) {
		st = m.alignSettings(ctx, s, st)
	}
	switch {
	case len(peersOf(st)) > 0 && isUnfounded(st):
		s.Out.Printf("%s is connected to %s, but does not serve clients yet: %s\n", st.Host, strings.Join(peersOf(st), ", "), console.Escape(st.Order.Problem))
	case len(peersOf(st)) > 0:
		s.Out.Printf("%s is connected to %s\n", st.Host, strings.Join(peersOf(st), ", "))
		c.leadToWitness(ctx, s, st)
	case !canDoWithoutPeer(st):
		s.Err.Problem(&console.Problem{Saw: "the server has not reached its cluster", Why: "it keeps trying; lateral status shows what it is waiting for",
			Do: "start the server on another host, and allow its TCP port (by default 7462) between the hosts; lateral doctor finds other causes"})
		return console.No
	case obstacleOf(st) == cache.ObstacleFounding:
		s.Out.Printf("%s does not serve clients yet: %s\n", st.Host, console.Escape(st.Order.Problem))
	default:
		s.Out.Printf("%s is running, but is not connected to another host yet\n", st.Host)
	}
	return nil
}

// isEntering reports whether the node is still entering its cluster: it has no view yet, or it is
// undecided whether its settings will be kept.
func isEntering(st *cache.Status) bool {
	return st.Order != nil && (st.Order.View == 0 || (st.Order.Brought != nil && st.Order.Brought.Pending))
}

// awaitEntry waits until a linked node has been admitted to its cluster, and returns its status. It
// returns earlier if the node keeps reporting for obstacleTimeout that it cannot serve, for example
// because it waits for more hosts.
func (m *localMember) awaitEntry(ctx context.Context, st *cache.Status) *cache.Status {
	unhindered := time.Now()
	m.awaitStatus(ctx, linkTimeout, func(now *cache.Status) bool {
		if len(peersOf(now)) > 0 {
			st = now
		}
		if obstacleOf(st) == "" {
			unhindered = time.Now()
		}
		return !isEntering(st) || time.Since(unhindered) > obstacleTimeout
	})
	return st
}

// printSettingsOutcome tells the user what happens to the settings that the host had before it
// joined.
func printSettingsOutcome(s *console.Streams, b *cache.BroughtSettings) {
	if b.Pending {
		s.Err.Printf("A new cluster adopts this host's settings: %s. If the cluster has other values, the log reports them.\n", console.Escape(strings.Join(b.Names, ", ")))
		return
	}
	if len(b.Replaced) > 0 {
		s.Err.Printf("The cluster's settings replace these local settings: %s.\n", console.Escape(strings.Join(b.Replaced, ", ")))
	}
	if b.OwnPassword {
		s.Err.Printf("This host keeps its password, but the cluster has no password. To set one for all hosts: lateral config set requirepass -\n")
	}
}

// obstacleOf returns the code of the reason why the node cannot serve its databases, or "".
func obstacleOf(st *cache.Status) string {
	if st.Order == nil {
		return ""
	}
	return st.Order.Obstacle
}

// peersOf returns the hosts that a node has links with.
func peersOf(st *cache.Status) (hosts []string) {
	for _, e := range st.Endpoints {
		for _, l := range e.Links {
			hosts = append(hosts, cmp.Or(l.To.Host, l.Remote))
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}
