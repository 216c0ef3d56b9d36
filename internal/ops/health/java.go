// SPDX-License-Identifier: Apache-2.0

package health

import (
	"maps"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
)

var javaConditions = []*Condition{
	{
		Code: "java-down", Level: Warning, Topic: TopicMesh, Headline: "Java node down", Only: InMesh | InAlerts,
		Sentence: "Java node at {subject}: {value}",
		Why:      "it receives no changes from this node",
		Remedy:   "check that it runs, and that {subject} is reachable",
		Find: EachEndpoint(func(e *cache.EndpointStatus, report func(Problem)) {
			for _, addr := range slices.Sorted(maps.Keys(e.JavaDown)) {
				report(Problem{Subject: addr, Value: e.JavaDown[addr]})
			}
		}),
		Delay: 5 * time.Minute, Alert: Alert{"LateralJavaNodeDown", "lateral_java_nodes_down > 0",
			"{{ $labels.instance }} has no connection to {{ $value }} Java nodes",
			"They receive no changes from this node. lateral mesh says why."},
	},
	{
		Code: "java-disagree", Level: Warning, Topic: TopicAgreement, Headline: "Java nodes disagree", Only: InAlerts,
		Sentence: "the Java nodes that {node} observes disagree on {value}",
		Why:      "they wrote concurrently, and JCS keeps the last write to arrive",
		Remedy:   "lateral verify names keys and nodes; writing a key again repairs it",
		Find: EachEndpoint(func(e *cache.EndpointStatus, report func(Problem)) {
			if e.Observed != nil && e.Observed.Crossed > 0 {
				report(Problem{Value: textfmt.Count(e.Observed.Crossed, "key")})
			}
		}),
		Delay: 5 * time.Minute, Alert: Alert{"LateralJavaDisagree", "lateral_jcs_observed_crossed_keys > 0",
			"Java nodes that {{ $labels.instance }} observes hold different values of {{ $value }} keys",
			"They wrote concurrently, and JCS keeps the last write to arrive. lateral verify names keys and nodes; writing a key again repairs it."},
	},
	{
		Code: "java-unsent", Level: Warning, Only: InAlerts,
		Alert: Alert{"LateralJavaUntold", "increase(lateral_jcs_messages_untold_total[15m]) > 0",
			"{{ $labels.instance }} has changes that cannot be sent to Java nodes",
			"They keep their old values of these keys. lateral stats says why, and names region, class and the last key."},
	},
}

// countJava estimates the number of connected Java processes. A process has several connections,
// which cannot always be matched to each other: JCS 1.3 uses one ID in its datagrams and another in
// its messages, and a statically listed peer has no ID. So countJava counts in three ways, each a
// lower bound, and returns the highest count.
func countJava(nodes []cache.Status) (most int) {
	announced, writers := map[string]bool{}, map[string]bool{}
	for _, n := range nodes {
		for _, e := range n.Endpoints {
			notJava := map[string]bool{}
			for _, j := range e.JavaNodes {
				notJava[j.ID] = j.Lateral || j.Observer
				// a listen-only endpoint dials no node, so count the nodes that it hears
				if e.ListenOnly && !notJava[j.ID] && e.JavaDown[j.Addr] == "" {
					announced[j.ID] = true
				}
			}
			// Count outgoing connections by number and by ID, and incoming connections by the ID in
			// their messages.
			dialled := 0
			for _, l := range e.Links {
				switch {
				case l.Protocol == "mesh" || l.To.Service != "Java" || notJava[l.PeerID]:
				case l.Direction == "out":
					announced[l.PeerID] = true
					dialled++
				default:
					writers[l.PeerID] = true
				}
			}
			most = max(most, dialled)
		}
	}
	delete(announced, "")
	delete(writers, "")
	return max(most, len(announced), len(writers))
}
