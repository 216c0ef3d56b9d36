// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
)

type statsCmd struct {
	Region string `arg:"" optional:"" name:"database" help:"Only the database with this number, or the region with this name."`
	inspect.Selector
}

func (*statsCmd) Help() string {
	return `Shows the size and counters of each database or region on this host, the lag of
each peer, and any changes that could not be exchanged with Java nodes. An observer
(ListenOnly) adds each Java node's traffic and the number of conflicting keys.
--json prints the same as GET /v1/status.

Examples:

  lateral stats
  lateral stats SessionCache
  lateral stats --service groupware --json`
}

func (c *statsCmd) Run(ctx context.Context, s *console.Streams) error {
	cs, err := c.Services(c.Service)
	if err != nil {
		return err
	}
	list := []cache.Status{}
	found := c.Region == ""
	answers := inspect.Ask(ctx, cs)
	s.Out.Nouns = health.NounsOf(inspect.Statuses(answers)...)
	for _, h := range answers {
		if h.Err != nil {
			return h.Err
		}
		// With a region argument, show only that region, and skip the services that lack it.
		if c.Region != "" {
			region, known := inspect.RegionOf(&h.Status, c.Region)
			h.Status.Regions = slices.DeleteFunc(h.Status.Regions, func(r cache.RegionStatus) bool { return r.Region != region })
			if !known {
				continue
			}
			found = true
		}
		list = append(list, h.Status)
	}
	if !found {
		noun := s.Out.Nouns.Region()
		return &console.Problem{Saw: "no service has a " + noun + " " + c.Region, Do: "lateral stats lists the " + noun + "s"}
	}
	if c.JSON {
		return s.Out.JSON(list)
	}
	for i, st := range list {
		if i > 0 {
			s.Out.Printf("\n")
		}
		printStats(s.Out, st)
	}
	return nil
}

// printStats prints the status of a node.
func printStats(s *console.Screen, st cache.Status) {
	s.Printf("%s  pid %d, version %s, up %s\n", s.Paint(console.Bold, s.Nouns.Name(st.Host+"/"+st.Service)), st.PID, st.Version, st.Now.Sub(st.Started).Round(time.Second))
	printMemory(s, &st.Memory)
	printPersistence(s, st.Persistence, st.Now)
	if len(st.Warnings) > 0 {
		s.Printf("  %s\n", s.Paint(console.Yellow, fmt.Sprintf("configuration messages: %d (lateral config check)", len(st.Warnings))))
	}
	printRegions(s, &st)
	printEvents(s, st.Regions)
	printDisks(s, st.Regions)
	printRemotes(s, st.Regions)
	for i := range st.Endpoints {
		printEndpoint(s, &st.Endpoints[i], st.Now)
	}
}

// printSection prints a table under a heading, unless it has no rows.
func printSection(s *console.Screen, heading string, t *console.Table) {
	if len(t.Rows) > 0 {
		s.Printf("\n  %s\n", s.Paint(console.Bold, heading))
		s.Table("  ", t)
	}
}

// printRegions prints the sizes and counters of the regions. The replication columns are omitted if
// all their counters are zero.
func printRegions(s *console.Screen, st *cache.Status) {
	const ownColumns = 10
	t := &console.Table{Right: map[int]bool{}, Head: []string{s.Nouns.Region(), "mode", s.Nouns.Element() + "s", "size", "hits", "misses",
		"puts", "removes", "evicted", "expired", "received", "outdated", "synced"}}
	for i := 2; i < len(t.Head); i++ {
		t.Right[i] = true
	}
	java, replicated := javaRegions(st), false
	for _, r := range st.Regions {
		x := r.Stats
		mode := r.Mode
		if gens := java[r.Region]; len(gens) > 0 {
			mode += " with " + strings.Join(gens, ", ")
		}
		// A hit in an auxiliary was first counted as a miss in memory.
		misses := x.Misses - min(x.AuxHits, x.Misses)
		t.Add(s.Nouns.Name(r.Region), mode, r.Elements, inspect.SizeText(health.SizeOf(st, &r)), x.Hits+x.AuxHits, misses,
			x.Puts, x.Removes, x.Evictions, x.Expired+x.Shrunk, x.Received, x.Stale, x.SyncIn)
		replicated = replicated || x.Received+x.Stale+x.SyncIn > 0
	}
	for !replicated && len(t.Head) > ownColumns {
		t.Drop(len(t.Head) - 1)
	}
	printSection(s, s.Nouns.Either("Regions", "Databases")+", with counts since the start", t)
	if replicated {
		s.Printf("  %s\n", s.Paint(console.Faint, "received: changes from peers; outdated: changes older than the local version; synced: keys copied to catch up"))
	}
	if len(java) > 0 {
		s.Printf("  with jcs-…: Java nodes share the region. They have no versions and no authentication, and on each node the last write to arrive wins\n")
	}
}

// printEndpoint prints an endpoint, which is a node's port for peers, and a table of its links.
func printEndpoint(s *console.Screen, e *cache.EndpointStatus, now time.Time) {
	if e.Standalone {
		s.Printf("\n  %s\n", inspect.StandaloneText)
		return
	}
	s.Printf("\n  %s, cluster %s, listens on %s, %s\n", s.Paint(console.Bold, "Peers of "+s.Nouns.Endpoint(e.Endpoint)), e.Cluster, console.OrDash(e.Listen), e.Discovery)
	t := &console.Table{Head: []string{"peer", "protocol", "dir", "lag", "behind", "shared " + s.Nouns.Region() + "s", "clock skew", "up"}, Right: map[int]bool{5: true}}
	for _, l := range e.Links {
		t.Add(s.Nouns.Name(health.PartyName(l.To)), inspect.ProtocolText(l, s.Nouns), l.Direction, inspect.LagText(l.Lag), inspect.BehindText(l, e.Stable),
			len(l.Regions), l.Skew.Round(time.Millisecond), now.Sub(l.Since).Round(time.Second))
	}
	if len(t.Rows) > 0 {
		s.Table("    ", t)
	}
	// Show how far the slowest peer is behind, which matters for cache regions but not for Redis
	// databases.
	if s.Nouns == textfmt.JCS {
		s.Printf("    %s\n", inspect.StableText(e.Stable))
	}
	s.Printf("    recent changes, kept for peers that reconnect: %s of %s\n", console.Bytes(int64(e.Log.Bytes)), console.Bytes(int64(e.Log.Limit)))
	for _, l := range e.Leases {
		if l.Why != "" {
			s.Printf("    %s: no lease from %s: %s\n", s.Paint(console.Yellow, "strict regions bypass memory"), health.LeaseName(l), l.Why)
		}
	}
	printObserved(s, e, now)
	printLosses(s, e, now)
}

// printMemory prints how much of the memory limit is in use.
func printMemory(s *console.Screen, m *cache.MemoryStatus) {
	s.Printf("  memory: %s\n", health.MemoryUse(m))
	if trouble := health.MemoryTrouble(m); trouble != "" {
		s.Printf("    %s\n", s.Paint(console.Yellow, trouble))
	}
	if m.Full || m.Refusing || m.Evictions+m.Refusals > 0 {
		s.Printf("    largest: %s\n", health.LargestRegions(m))
		s.Printf("    since the start, maxmemory has caused %d evictions and %d refused writes\n", m.Evictions, m.Refusals)
	}
}

// printPersistence prints the state of a node's data files. p is nil if the node persists nothing.
func printPersistence(s *console.Screen, p *cache.PersistenceStatus, now time.Time) {
	if p == nil {
		return
	}
	s.Printf("  on disk: %s\n", inspect.PersistenceText(p, now))
	if len(p.Regions) > 0 && s.Nouns == textfmt.JCS {
		s.Printf("    regions: %s\n", console.Printable(strings.Join(p.Regions, ", ")))
	}
	for _, problem := range p.Problems {
		s.Printf("    %s\n", s.Paint(console.Red, problem))
	}
	for _, warning := range p.Warnings {
		s.Printf("    %s\n", s.Paint(console.Yellow, warning))
	}
}

// printDisks prints the disk tiers of regions, if there are any.
func printDisks(s *console.Screen, regions []cache.RegionStatus) {
	t := &console.Table{Head: []string{"region", "on disk", "elements", "bytes", "file", "hits", "misses", "written", "evicted", "lost", "waiting", "events"}}
	t.Right = map[int]bool{}
	for i := 2; i <= 10; i++ {
		t.Right[i] = true
	}
	for _, r := range regions {
		for _, d := range r.Disks {
			t.Add(r.Region, d.Name, d.Elements, console.Bytes(d.Bytes), console.Bytes(d.FileBytes), d.Hits, d.Misses, d.Written, d.Evicted, d.Lost, d.Queued, strings.Join(health.DiskEvents(d), ", "))
		}
	}
	printSection(s, "Disk tiers", t)
}

// lossNames holds the legend for each kind of change that could not be exchanged with Java nodes.
var lossNames = map[string]string{
	cache.LossUntold:  "not sent: stored where it was written, but not on these Java nodes",
	cache.LossRefused: "rejected: stored on the Java node that wrote it, but not here",
	cache.LossClass:   "class: relayed by the bridge; Java nodes without a class of this name cannot read it",
}

// maxLosses limits the rows printed for each kind of loss. The JSON output is not limited.
const maxLosses = 20

// printLosses prints the changes that this node has relayed between Java nodes of different JCS
// versions, and the changes that could not be exchanged with Java nodes.
func printLosses(s *console.Screen, e *cache.EndpointStatus, now time.Time) {
	if len(e.Relayed) > 0 {
		var ways []string
		for _, r := range e.Relayed {
			ways = append(ways, fmt.Sprintf("%s → %s %d", r.From, r.To, r.Changes))
		}
		s.Printf("    bridge: changes relayed: %s\n", strings.Join(ways, ", "))
	}
	if len(e.JavaLosses) == 0 {
		return
	}
	s.Printf("    %s\n", s.Paint(console.Yellow, "not exchanged with Java nodes, or not readable by all"))
	t := &console.Table{Head: []string{"what", "way", "region", "count", "class", "why", "last key", "last"}, Right: map[int]bool{3: true}}
	shown, more := map[string]int{}, 0
	for _, l := range e.JavaLosses {
		if shown[l.Kind]++; shown[l.Kind] > maxLosses {
			more++
			continue
		}
		t.Add(l.Kind, l.Way(), console.OrDash(l.Region), l.Count, console.OrDash(console.Printable(l.Class)), l.Why, console.OrDash(console.Printable(l.Key)), now.Sub(l.Last).Round(time.Second).String()+" ago")
	}
	s.Table("      ", t)
	if more > 0 {
		s.Printf("      and %d more: --json\n", more)
	}
	// Print the legend only for the kinds that appear in the table.
	for _, kind := range []string{cache.LossUntold, cache.LossRefused, cache.LossClass} {
		if shown[kind] > 0 {
			s.Printf("      %s\n", lossNames[kind])
		}
	}
}

// printObserved prints the traffic that an observer, an endpoint with ListenOnly, has received.
func printObserved(s *console.Screen, e *cache.EndpointStatus, now time.Time) {
	o := e.Observed
	if o == nil {
		return
	}
	s.Printf("    observes (ListenOnly): announces itself, but sends no changes or queries\n")
	t := &console.Table{Head: []string{"node", "generation", "region", "puts", "removes", "clears", "gets", "value bytes", "per second", "last"},
		Right: map[int]bool{3: true, 4: true, 5: true, 6: true, 7: true, 8: true, 9: true}}
	for _, n := range o.Nodes {
		gen := n.Generation
		if n.Lateral {
			gen += ", Lateral"
		}
		for _, r := range n.Regions {
			t.Add(n.Addr, gen, r.Region, r.Puts, r.Removes, r.Clears, r.Questions, console.Bytes(int64(r.Bytes)), fmt.Sprintf("%.2f", r.PerSecond), now.Sub(r.Last).Round(time.Second).String()+" ago")
		}
	}
	if len(t.Rows) == 0 {
		s.Printf("    nothing received yet\n")
	} else {
		s.Table("    ", t)
	}
	// A key is "crossed" if Java nodes wrote different values to it concurrently, so that their
	// copies probably differ.
	c := console.Green
	if o.Crossed > 0 {
		c = console.Red
	}
	s.Printf("    %s", s.Paint(c, fmt.Sprintf("%d of %d keys are crossed", o.Crossed, o.Keys)))
	s.Printf(", %d were written a moment ago, %d in turn; lateral verify lists them\n", o.Unsettled, o.InTurn)
	if o.Forgotten > 0 {
		s.Printf("    %d keys are no longer tracked (limit reached)\n", o.Forgotten)
	}
}

// javaRegions lists for each region the JCS generations of the Java nodes that
// share it.
func javaRegions(st *cache.Status) map[string][]string {
	out := map[string][]string{}
	for _, e := range st.Endpoints {
		for _, l := range e.Links {
			if l.Protocol == "mesh" || l.To.Service != "Java" {
				continue
			}
			for _, r := range l.Regions {
				if !slices.Contains(out[r], l.Protocol) {
					out[r] = append(out[r], l.Protocol)
				}
			}
		}
	}
	for _, gens := range out {
		slices.Sort(gens)
	}
	return out
}

// printRemotes prints the remote tiers of regions, if there are any.
func printRemotes(s *console.Screen, regions []cache.RegionStatus) {
	t := &console.Table{Head: []string{"region", "remote tier", "server", "hits", "misses", "written", "removed", "invalidated", "dropped", "lost", "waiting", "for", "events"}}
	t.Right = map[int]bool{}
	for i := 3; i <= 11; i++ {
		t.Right[i] = true
	}
	for _, r := range regions {
		for _, d := range r.Remotes {
			t.Add(r.Region, d.Name, inspect.ServerText(d), d.Hits, d.Misses, d.Written, d.Removed, d.Invalidations, d.Dropped, d.Lost, d.Queued, d.Lag.Round(time.Millisecond), strings.Join(health.RemoteEvents(d), ", "))
		}
	}
	printSection(s, "Remote tiers", t)
}

// printEvents prints the staleness and the rare events of each region that has any.
func printEvents(s *console.Screen, regions []cache.RegionStatus) {
	t := &console.Table{Head: []string{s.Nouns.Region(), "max staleness", "current", "events"}}
	for _, r := range regions {
		parts := health.RegionEvents(r.Stats)
		if len(parts) == 0 && r.StaleMost == 0 {
			continue
		}
		most, now := "", ""
		if r.StaleMost > 0 {
			most, now = r.StaleMost.String(), r.StaleNow.Round(time.Millisecond).String()
		}
		t.Add(s.Nouns.Name(r.Region), most, now, strings.Join(parts, ", "))
	}
	printSection(s, "Staleness and rare events", t)
}
