// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

// A directWatch records when the source last accepted a connection that no host had opened. An application that
// connects for each job is missing from the source's list of clients most of the time, but not from its counter.
type directWatch struct {
	processes string // the IDs of the source and the hosts; a restart of any of them resets a counter
	excess    int64  // the highest difference so far between the source's counter and the hosts' counters
	since     time.Time
	hasSeen   bool // since is the time of a direct connection, and not the start of the watch
}

// watchDirectClients compares the counters once a second while this host is the primary, until ctx ends.
func (g *Gate) watchDirectClients(ctx context.Context, s *State) {
	master := g.connTo(s.Source, s.Source.Address)
	defer master.Close()
	sleep.Every(ctx, time.Second, func() {
		if hosts := g.config.Hosts(); len(hosts) > 0 && !slices.ContainsFunc(hosts, func(h cache.HostStatus) bool { return h.Self && h.Primary }) {
			g.direct.Store(nil)
			return
		}
		info, err := master.Do(ctx, "INFO")
		if err != nil {
			return
		}
		// The hosts count a connection before they open it, and are asked after the source. The difference
		// is therefore never too high.
		hosts, err := g.askAll(ctx, Request{Step: List})
		if err != nil {
			return
		}
		accepted, _ := strconv.ParseInt(info.Field("total_connections_received"), 10, 64)
		slices.Sort(hosts.Processes)
		next := directWatch{processes: info.Field("run_id") + strings.Join(hosts.Processes, " "), excess: accepted - hosts.Dials, since: time.Now()}
		last := g.direct.Load()
		next.hasSeen = last != nil && last.processes == next.processes
		if !next.hasSeen || next.excess > last.excess {
			g.direct.Store(&next)
		}
	})
}
