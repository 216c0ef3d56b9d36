// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// Strangers is the code for peers that were refused.
const Strangers = "strangers"

var securityConditions = []*Condition{
	{
		Code: "secret-needed", Level: Failure, Topic: TopicMesh, Headline: "Secret needed", Check: "security", Delay: time.Minute,
		Sentence: "{node} has no cluster secret, so it does not link with the nodes at {value}",
		Why:      "the hosts do not see each other's changes",
		Remedy: "if those nodes belong to another installation, set a ClusterName. For Java nodes, or a cluster that is running without a secret, " +
			"start the service with LATERAL_ALLOW_UNAUTHENTICATED=true. Otherwise make a secret on one host, unless it has one, copy it to the other hosts, and restart the services " +
			"(without the package, use the directory of cache.ccf):\n" +
			"    lateral keygen /etc/lateral/cluster.secret\n" +
			"    tar -C /etc/lateral -c cluster.secret | ssh HOST tar -C /etc/lateral -x",
		Find: EachNode(findOutsiders),
	},
	{
		Code: "open", Level: OK, Topic: TopicMesh, Headline: "No cluster secret",
		Sentence: "endpoint {subject}: {value}",
		Why:      "any host that reaches the port may join",
		Remedy:   "make a secret with lateral keygen, and remove LATERAL_ALLOW_UNAUTHENTICATED or AllowUnauthenticatedPeers once all hosts have it",
		Find:     findOpen,
		Delay:    time.Hour,
	},
	{
		Code: "open-beside-password", Level: Warning, Advisory: true, Topic: TopicMesh, Headline: "Peers need no secret", Delay: time.Hour,
		Sentence: "{node} has a password for clients, but admits peers without a secret",
		Why:      "whoever reaches its port for peers can read and change all keys",
		Remedy:   `follow "Adding a secret to a running cluster" in docs/jcs/security.md`,
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			isOpen := func(e cache.EndpointStatus) bool { return e.Security.Open != "" }
			if n.Access.Password && slices.ContainsFunc(n.Endpoints, isOpen) {
				report(Problem{})
			}
		}),
	},
	{
		Code: "rotation-waits", Level: Warning, Topic: TopicMesh, Headline: "Old secret valid", Relative: true, Delay: time.Hour,
		Sentence: "the old secret is still valid, because {value}",
		Why:      "earlier invitations and removed hosts can still use the old secret",
		Remedy:   "start, repair or upgrade that host, or remove it with lateral remove; the rotation then finishes by itself",
		Find:     findWaitingRotations,
	},
	{
		Code: Strangers, Level: Warning, Advisory: true, Topic: TopicMesh, Headline: "Peers refused", Check: "security",
		Sentence: "refused: {subject} ({value} times)",
		Why:      "either a misconfigured peer or an unauthorized host",
		Remedy: "if it is a peer: give the host without data the invitation or cluster.secret of the other host (lateral keygen --show prints fingerprints), " +
			"or a valid certificate of the same CA, and check the clocks",
		Find:  EachNode(findStrangers),
		Delay: 10 * time.Minute,
	},
}

// findWaitingRotations reports each obstacle once, although several endpoints and services may wait for the same
// host. The awaited hosts are the subject, so that the problems of different observers are merged too.
func findWaitingRotations(c *Cluster, report func(Problem)) {
	var reported []string
	EachEndpoint(func(e *cache.EndpointStatus, report func(Problem)) {
		r := e.Security.Rotation
		if r == nil || !r.Pending && r.Problem == "" || slices.Contains(reported, RotationObstacle(r)) {
			return
		}
		var names []string
		for _, h := range causesOfWait(r) {
			names = append(names, h.Name)
		}
		reported = append(reported, RotationObstacle(r))
		report(Problem{Subject: strings.Join(names, ", "), Value: RotationObstacle(r)})
	})(c, report)
}

// causesOfWait returns the hosts that hold up a rotation. A service that still accepts the old secret is itself
// waiting, so it is listed only if no other cause is known.
func causesOfWait(r *cache.Rotation) []cache.AwaitedHost {
	causes := slices.DeleteFunc(slices.Clone(r.Awaited), func(h cache.AwaitedHost) bool { return h.Why == cache.WhyAcceptsOld })
	if len(causes) == 0 {
		return r.Awaited
	}
	return causes
}

// RotationObstacle explains why a rotation of the cluster secret has not finished.
func RotationObstacle(r *cache.Rotation) string {
	var hosts []string
	for _, h := range causesOfWait(r) {
		hosts = append(hosts, textfmt.Host(h.Name)+" ("+cmp.Or(h.Why, "it has not answered yet")+")")
	}
	switch {
	case r.Problem != "":
		return "on this host " + r.Problem
	case len(hosts) == 0:
		return "the rotation waits for the primary"
	}
	return "the rotation waits for " + strings.Join(hosts, ", ")
}

// findOpen reports the endpoints that accept peers without a secret. Only the first endpoint
// without any secret gets the full explanation, and the later ones refer to it.
func findOpen(c *Cluster, report func(Problem)) {
	explained, nouns := false, NounsOf(c.Nodes...)
	EachEndpoint(func(e *cache.EndpointStatus, report func(Problem)) {
		p := Problem{Subject: e.Endpoint, Value: e.Security.Open}
		switch {
		case e.Security.Open == "":
			return
		case e.Security.Optional:
		case explained:
			p.Value = "no cluster secret either, so the same holds of TCP " + e.Listen
		default:
			explained = true
		}
		p.Text = nouns.Endpoint(e.Endpoint) + ": " + p.Value
		report(p)
	})(c, report)
}

func findOutsiders(n *cache.Status, report func(Problem)) {
	var addrs []string
	for _, e := range n.Endpoints {
		addrs = append(addrs, e.Security.Outsiders...)
	}
	if slices.Sort(addrs); len(addrs) > 0 {
		report(Problem{Value: strings.Join(slices.Compact(addrs), ", ")})
	}
}

func findStrangers(n *cache.Status, report func(Problem)) {
	for _, e := range n.Endpoints {
		for _, s := range e.Security.Strangers {
			if slices.Contains(e.Security.Outsiders, s.Addr) {
				continue // findOutsiders reports it
			}
			report(Problem{Subject: s.String(), Value: fmt.Sprint(s.Count)})
		}
	}
}
