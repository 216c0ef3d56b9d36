// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// Codes of conditions of links.
const (
	Incomplete  = "incomplete"
	Down        = "down"
	Stalled     = "stalled"
	Apart       = "apart"
	Behind      = "behind"
	Slow        = "slow"
	Excluded    = "excluded"
	NoOtherHost = "no-other-host"
	linkBlocked = "link-blocked"
)

// CheckLinks is the check of lateral doctor that lists the symptoms of a network fault. The doctor
// hides them if it finds their cause.
const CheckLinks = "links"

const linkWhy = "changes are not delivered between the ends of a missing link"

// LinkRemedy is the first thing to try if a link is missing.
const LinkRemedy = "lateral doctor --cluster tests each pair of hosts in both directions"

var linkConditions = []*Condition{
	{
		Code: Incomplete, Level: Failure, Topic: TopicMesh, Headline: "Incomplete", Check: CheckLinks,
		Sentence: "another service of this host lacks a link, or has a fault",
		Why:      linkWhy,
		Remedy:   "list the links of all services of this host:\n    lateral mesh",
		Delay:    time.Minute, AlertName: "LateralMeshIncomplete",
	},
	{
		Code: Down, Level: Failure, Relative: true, Topic: TopicMesh, Headline: "Links missing", Check: CheckLinks,
		Delay: time.Minute, AlertName: "LateralLinkDown",
		Sentence: "no link to {subject}",
		Why:      linkWhy,
		Remedy:   "check that {subject} is running; it reconnects by itself. " + LinkRemedy,
		Sampled:  true, // for the events; Evaluate adds the missing links to a verdict
	},
	{
		Code: NoOtherHost, Level: Warning, Advisory: true, Relative: true, Topic: TopicMesh, Headline: "No other host", Check: CheckLinks,
		Sentence: "{node} has heard no other host",
		Why:      "if there are other hosts, it exchanges no changes with them",
		Remedy:   "if there should be others, find the cause:\n    lateral doctor",
		Find:     EachNode(findAlone),
	},
	{
		Code: linkBlocked, Level: Failure, Topic: TopicMesh, Headline: "Peer port blocked", Sampled: true, Check: CheckLinks,
		Delay:    5 * time.Minute,
		Sentence: "no new connection is possible between {subject}",
		Why:      "their link still works, but will not return after a restart",
		Remedy:   "allow these ports between the hosts; lateral doctor checks the firewall",
	},
	{
		Code: Stalled, Level: Warning, Grace: 2 * time.Second, Topic: TopicMesh, Headline: "Link stalled", Sampled: true, Check: CheckLinks,
		Delay:    time.Minute,
		Sentence: "no heartbeat from {subject}",
		Why:      "the host is paused or overloaded, or the network drops its packets; the link is closed after LinkTimeout",
		Remedy:   LinkRemedy,
	},
	{
		Code: Apart, Level: Failure, Topic: TopicMesh, Headline: "Isolated", Sampled: true, Check: CheckLinks,
		Delay:    time.Minute,
		Sentence: "{subject} cannot join the cluster",
		Why:      linkWhy,
		Remedy:   "run lateral doctor on {subject}",
	},
	{
		Code: Behind, Level: Warning, Grace: 30 * time.Second, Topic: TopicAgreement, Headline: "Not confirmed", Sampled: true, Check: CheckLinks,
		Sentence: "{subject} has not confirmed changes for {value}",
		Why:      "that host may serve stale values, and tombstones are kept until it has caught up",
		Remedy:   "restore its links. If it is gone for good:\n    lateral forget {hostarg}",
		Delay:    10 * time.Minute, AlertName: "LateralFrontierStuck",
	},
	{
		Code: Slow, Level: Warning, Grace: 5 * time.Second, Topic: TopicSpeed, Headline: "Slow peer", Sampled: true,
		Sentence: "{subject} lags by {value}",
		Why:      "reads there are stale for that long, and writes that wait for acknowledgements are delayed",
		Remedy:   "check CPU, swap and network of {subject}; if two hosts report each other, start with the host that more peers report",
		Delay:    time.Minute, AlertName: "LateralPeerLags",
	},
	{
		Code: Excluded, Level: Warning, Topic: TopicSpeed, Headline: "Left out", Sampled: true,
		Delay:    time.Minute,
		Sentence: "{subject} does not keep up",
		Why:      "writes with Acks=linked continue without that host; the host is not ready, and its own clients wait until it has caught up",
		Remedy:   "check CPU, swap and network of {subject}; lateral doctor --cluster tests whether large packets pass",
	},
}

// maxMissing limits how many missing links are listed.
const maxMissing = 8

func forgetAdvice(member string) string {
	return fmt.Sprintf("\nif %s is gone for good, remove it:\n    lateral forget %s", textfmt.Host(member), textfmt.ShellQuote(textfmt.Host(member)))
}

// unreachableServices returns the names of the members that have stopped announcing themselves and
// have no working link at all. It returns at most maxMissing names.
func unreachableServices(running []cache.Status, v cache.MeshStatus) (names []string) {
	for _, st := range running {
		for _, e := range st.Endpoints {
			for _, m := range e.Members {
				if !m.Stale || m.Service == "" {
					continue
				}
				n := m.Host + "/" + m.Service
				linked := slices.ContainsFunc(v.Links, func(l cache.LinkStatus) bool { return processName(l.From) == n || processName(l.To) == n })
				if !linked && !slices.Contains(names, n) && len(names) < maxMissing {
					names = append(names, n)
				}
			}
		}
	}
	slices.Sort(names)
	return names
}

// MissingText formats a missing link as its two ends and the reason.
func MissingText(m cache.MissingLink) string {
	return PartyText(m.From) + " – " + PartyText(m.To) + ": " + m.Reason
}

// PartyText returns the name of one end of a link, with the host name shortened for use in a
// sentence.
func PartyText(p cache.Party) string { return textfmt.Host(PartyName(p)) }

// PartyName returns the full name of one end of a link, "HOST/SERVICE ENDPOINT", or its address if
// the service is unknown.
func PartyName(p cache.Party) string {
	if p.Service == "" {
		return p.Addr
	}
	return p.Host + "/" + p.Service + " " + p.Endpoint
}
