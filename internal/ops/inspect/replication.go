// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"slices"
	"strings"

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

// printReplications prints the primary and the hosts. What several
// services report alike is printed once. Replication problems are not printed here, because they
// appear as faults.
func printReplications(s *console.Screen, all []Replication) {
	var primaries []string
	for _, o := range all {
		if !slices.Contains(primaries, o.Primary) {
			primaries = append(primaries, o.Primary)
			if s.Nouns == textfmt.JCS || len(all) > 1 {
				s.Printf("ordered %ss of %s: ", s.Nouns.Region(), o.Service)
			}
			s.Printf("%s\n", console.Printable(o.PrimaryText()))
			printHosts(s, &o.OrderStatus)
		}
	}
}

func printHosts(s *console.Screen, o *cache.OrderStatus) {
	if len(o.Hosts) < 2 {
		return
	}
	t := &console.Table{Head: []string{"host", "role", "state", "votes", "address", "id"}}
	for _, h := range o.Hosts {
		role, votes := (&health.Host{Role: h.Role()}).RoleText(), "no"
		if h.Ephemeral {
			role += ", ephemeral"
		}
		if h.Votes {
			votes = "yes"
		}
		t.Add(s.Nouns.Name(h.Name), role, health.PhaseIn(o, &h), votes, console.OrDash(strings.Join(h.Addrs, " ")), h.ID)
	}
	s.Table("  ", t)
}
