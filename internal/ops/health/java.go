// SPDX-License-Identifier: Apache-2.0

package health

import (
	"maps"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// JavaUnsent is the code for changes that the protocol of JCS cannot express.
const JavaUnsent = "java-unsent"

const javaDown = "java-down"

// javaLagLimit is how long a Java node may leave a change unacknowledged. It exceeds the time for which a new
// connection holds changes back.
const javaLagLimit = 5 * time.Second

var javaConditions = []*Condition{
	{
		Code: javaDown, Level: Warning, Topic: TopicMesh, Headline: "Java node down", Check: CheckLinks,
		Sentence: "Java node at {subject}: {value}",
		Why:      "that Java node receives no changes from this node",
		Remedy:   "check that the Java process runs, and that {subject} is reachable",
		Find: EachEndpoint(func(e *cache.EndpointStatus, report func(Problem)) {
			for _, addr := range slices.Sorted(maps.Keys(e.JavaDown)) {
				report(Problem{Subject: addr, Value: e.JavaDown[addr]})
			}
		}),
		Delay: 5 * time.Minute, AlertName: "LateralJavaNodeDown",
	},
	{
		Code: "java-unconnected", Level: Warning, Topic: TopicMesh, Headline: "Java node not connected", Fault: true, Delay: 5 * time.Minute, Check: CheckLinks,
		Sentence: "the Java node at {value} has not connected to {node}, and sends it no changes",
		Why:      "this node misses the puts and removals of that Java node, and may serve stale values",
		Remedy: "wait half a minute. Otherwise check the firewall, or restart the Java process. JCS 1.3 reconnects only after its next change, unless this node has ReconnectPorts. " +
			"JCS 2 connects only to the nodes in its TcpServers. Without multicast, the Java host must accept unicast UDP on the discovery port",
		Find: findUnconnectedJava(true),
	},
	{
		Code: "java-lags", Level: Warning, Topic: TopicSpeed, Headline: "Java node lags", Delay: time.Minute,
		Sentence: "the Java node at {subject} lags by {value}",
		Why:      "it serves stale values for that long",
		Remedy:   "check that the Java process is not paused, and that no firewall drops the connection; a dead connection is replaced within half a minute",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			for _, e := range n.Endpoints {
				for _, l := range e.Links {
					// A lag that is older than the connection stems from the outage before it.
					if lag := min(time.Duration(l.Lag.Millis)*time.Millisecond, n.Now.Sub(l.Since)); l.Protocol != "mesh" && lag > javaLagLimit {
						report(Problem{Subject: l.To.Addr, Value: lag.Round(time.Second).String()})
					}
				}
			}
		}),
	},
	{
		Code: "java-one-way", Level: Warning, Advisory: true, Topic: TopicMesh, Headline: "Java node only receives", Check: CheckLinks,
		Sentence: "the Java node at {value}, known only from TcpServers, has not connected to {node}, and sends it no changes",
		Why:      "this node can invalidate keys there, but misses the puts and removals of that Java node",
		Remedy:   "to receive its changes, list this node in its TcpServers, and restart the Java process",
		Find:     findUnconnectedJava(false),
	},
	{
		Code: "java-rejected-put", Level: Warning, Topic: TopicLoss, Headline: "Java node rejects puts", Delay: time.Minute,
		Sentence: "the Java node at {subject} closed its connection from {node} after a put of {value}",
		Why:      "the Java node probably cannot read the value, and it has also missed the changes that were sent just after the put",
		Remedy:   "look for an exception in the log of the Java process, and repeat recent removals. The warning clears after ten minutes",
		Find: EachEndpoint(func(e *cache.EndpointStatus, report func(Problem)) {
			for _, addr := range slices.Sorted(maps.Keys(e.JavaRejectedPuts)) {
				report(Problem{Subject: addr, Value: e.JavaRejectedPuts[addr]})
			}
		}),
	},
	{
		Code: "java-disagree", Level: Warning, Topic: TopicAgreement, Headline: "Java nodes disagree",
		Sentence: "the Java nodes that {node} observes disagree on {value}",
		Why:      "they wrote concurrently, and JCS keeps the last write to arrive",
		Remedy:   "lateral verify lists the keys and nodes; writing a key again repairs it",
		Find: EachEndpoint(func(e *cache.EndpointStatus, report func(Problem)) {
			if e.Observed != nil && e.Observed.Crossed > 0 {
				report(Problem{Value: textfmt.Count(e.Observed.Crossed, "key")})
			}
		}),
		Delay: 5 * time.Minute,
	},
	{
		Code: JavaUnsent, Level: Warning, Advisory: true, Topic: TopicAgreement, Headline: "Not sent to Java",
		Sentence: "{subject} has made changes that cannot be sent to Java nodes",
		Why:      "the Java nodes keep their old values of these keys",
		Remedy:   "lateral stats says why, and shows the region, the class and the last key",
		Sampled:  true, Linger: 5 * time.Second,
		AlertName: "LateralJavaUntold",
	},
}

// findUnconnectedJava finds the Java nodes that have not connected, among either the discovered
// nodes or the others.
func findUnconnectedJava(discovered bool) Finder {
	return EachEndpoint(func(e *cache.EndpointStatus, report func(Problem)) {
		for _, n := range e.JavaUnconnected {
			if n.Discovered != discovered {
				continue
			}
			which := n.Addr
			if n.Ambiguous {
				which += " (or another on its host)"
			}
			report(Problem{Subject: n.Addr, Value: which})
		}
	})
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
			// Count in three ways: the outgoing connections (dialled), the distinct IDs of the
			// dialled nodes (announced), and the distinct IDs in the messages on incoming
			// connections (writers).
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
