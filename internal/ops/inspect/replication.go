// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"slices"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// A Replication is the replication status of the databases, as seen by one service on this host.
type Replication struct {
	Service string `json:"service"`
	cache.OrderStatus
}

func replications(nodes []cache.Status) (all []Replication) {
	for _, n := range nodes {
		if n.Order != nil {
			all = append(all, Replication{n.Service, *n.Order})
		}
	}
	return all
}

// printReplications prints the primary, the hosts and the past network partitions. What several
// services report alike is printed once. Replication problems are not printed here, because they
// appear as faults.
func printReplications(s *console.Screen, all []Replication) {
	var primaries []string
	var partitions []cache.Partition
	for _, o := range all {
		if !slices.Contains(primaries, o.Primary) {
			primaries = append(primaries, o.Primary)
			if s.Nouns == textfmt.JCS || len(all) > 1 {
				s.Printf("ordered %ss of %s: ", s.Nouns.Region(), o.Service)
			}
			s.Printf("%s\n", console.Printable(o.PrimaryText()))
			printHosts(s, o.Hosts)
		}
		// Compare only with the partitions of earlier services, since one service does not list a
		// partition twice.
		others := partitions
		for _, p := range o.Partitions {
			if !slices.ContainsFunc(others, func(q cache.Partition) bool { return samePartition(p, q) }) {
				partitions = append(partitions, p)
			}
		}
	}
	for _, p := range partitions {
		s.Printf("%s\n", s.Paint(console.Yellow, p.Ended.Local().Format(time.DateTime)+": "+console.Printable(p.Summary())))
		for _, key := range p.Keys {
			region, key, _ := strings.Cut(console.Escape(key), " ")
			s.Printf("    %s %s\n", textfmt.Database(region), key)
		}
		if p.Collisions > len(p.Keys) {
			s.Printf("    and others\n")
		}
	}
}

func printHosts(s *console.Screen, hosts []cache.HostStatus) {
	if len(hosts) < 2 {
		return
	}
	t := &console.Table{Head: []string{"host", "role", "state", "votes", "address", "id"}}
	for _, h := range hosts {
		role, votes := (&health.Host{Role: h.Role()}).RoleText(), "no"
		if h.Ephemeral {
			role += ", ephemeral"
		}
		if h.Votes {
			votes = "yes"
		}
		t.Add(s.Nouns.Name(h.Name), role, health.PhaseOf(&h), votes, console.OrDash(strings.Join(h.Addrs, " ")), h.ID)
	}
	s.Table("  ", t)
}

// samePartition reports whether a and b, from two services, describe the same partition. Their
// times need only overlap, because the services reconnected at different moments.
func samePartition(a, b cache.Partition) bool {
	overlap := a.Began.Before(b.Ended) && b.Began.Before(a.Ended)
	return overlap && a.Collisions == b.Collisions && slices.Equal(a.Keys, b.Keys)
}
