// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"fmt"
	"slices"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
)

// lossNotes summarizes what an endpoint could not replicate between Java nodes and other nodes,
// with one line for each kind of loss.
func lossNotes(n *cache.Status, e *cache.EndpointStatus) (notes []string) {
	for _, kind := range []string{cache.LossUntold, cache.LossRefused, cache.LossClass} {
		var sum int64
		var top cache.JavaLoss
		for _, l := range e.JavaLosses {
			if l.Kind != kind {
				continue
			}
			if sum == 0 {
				top = l // the list is sorted with the most frequent loss first
			}
			sum += l.Count
		}
		if sum == 0 {
			continue
		}
		what := map[string]string{cache.LossUntold: "changes that could not be sent to Java nodes", cache.LossRefused: "rejected messages from Java nodes",
			cache.LossClass: "relayed values with an application class"}[kind]
		detail := top.Why
		if top.Class != "" {
			detail = console.Printable(top.Class) + ", " + detail
		}
		notes = append(notes, fmt.Sprintf("%s/%s %s: %d %s, most of them %s (%s): lateral stats --service %s", n.Host, n.Service, e.Endpoint, sum, what, top.Way(), detail, n.Service))
	}
	return slices.Clip(notes)
}

// javaLimits returns a note for each listen-only endpoint. If any Java nodes are known, it adds a
// note that counts them by JCS version, and lists the guarantees that they lack.
func javaLimits(nodes []cache.Status) (notes []string) {
	gens := map[string]int{}
	ends := map[string]bool{}
	for _, n := range nodes {
		for _, e := range n.Endpoints {
			for _, j := range e.JavaNodes {
				if !j.Lateral && !j.Observer && !ends[j.ID] {
					ends[j.ID] = true
					gens[j.Generation]++
				}
			}
			// Statically listed Java nodes are not discovered, so only their links reveal their
			// version.
			for _, l := range e.Links {
				if l.Protocol != "mesh" && l.To.Service == "Java" && gens[l.Protocol] == 0 {
					gens[l.Protocol] = 0
				}
			}
			if e.ListenOnly {
				notes = append(notes, observerNote(&n, &e))
			}
		}
	}
	if len(gens) == 0 {
		return notes
	}
	var parts []string
	for g, n := range gens {
		if n > 0 {
			g = fmt.Sprintf("%d %s", n, g)
		}
		parts = append(parts, g)
	}
	slices.Sort(parts)
	return append(notes, "Java nodes ("+strings.Join(parts, ", ")+"): no versions, so on each the last write to arrive wins; no acknowledgements, so their lag counts only undelivered bytes; no authentication")
}

func observerNote(n *cache.Status, e *cache.EndpointStatus) string {
	note := fmt.Sprintf("%s/%s %s is an observer (ListenOnly): not part of the mesh; only Java nodes open connections to it", n.Host, n.Service, e.Endpoint)
	if o := e.Observed; o != nil && o.Crossed > 0 {
		note += fmt.Sprintf("; the nodes disagree on %d of %d keys: lateral verify --service %s", o.Crossed, o.Keys, n.Service)
	}
	return note
}
