// SPDX-License-Identifier: Apache-2.0

package history

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/coherence"
)

// A Level is the severity of a finding.
type Level int

// The levels.
const (
	OK Level = iota
	Warning
	Failure
)

// A Finding is a condition or an event, in the three parts that lateral doctor prints.
type Finding struct {
	Kind    string `json:"kind"`
	Subject string `json:"subject"` // a member or a region
	Level   Level  `json:"level"`
	Saw     string `json:"saw"`
	Cause   string `json:"cause,omitempty"`
	Since   int64  `json:"since"` // Unix time
	Until   int64  `json:"until"` // when it was last observed

	// Set when the findings of members are merged.
	Topic   string   `json:"topic,omitempty"`
	Why     string   `json:"why,omitempty"`
	Do      string   `json:"do,omitempty"`
	Members []string `json:"members,omitempty"` // that observed it
}

// Harmful reports whether a single occurrence has given clients wrong answers, however short it was.
func (f *Finding) Harmful() bool { return f.Kind == kindColliding || f.Kind == kindPartition }

// The topics are the four questions of the first page, and the IDs of their charts.
const (
	TopicMesh      = "mesh"
	TopicAgreement = "agreement"
	TopicLoss      = "loss"
	TopicSpeed     = "speed"
)

// Kinds of findings.
const (
	kindMark      = "mark"
	kindLeft      = "left"
	kindDown      = "down"
	kindStalled   = "stalled"
	kindApart     = "apart"
	kindRefusing  = "refusing"
	kindFragile   = "fragile"
	kindBehind    = "behind"
	kindDiffer    = "differ"
	kindEvicting  = "evicting"
	kindDropped   = "dropped"
	kindSkewed    = "skewed"
	kindTier      = "tier"
	kindColliding = "colliding"
	kindPartition = "partition"
	kindSlow      = "slow"
	kindExcluded  = "excluded"
	kindRequests  = "requests"
)

// The effect of a missing link and the first step, here and in lateral doctor.
const (
	LinkWhy = "changes are not delivered between the ends of a missing link"
	LinkDo  = "lateral doctor --cluster tests each pair of nodes in both directions"
)

// advice has the texts of each kind. NAME stands for the subject.
var advice = map[string]struct{ topic, headline, why, do string }{
	kindDown:     {TopicMesh, "Links missing", LinkWhy, "check that NAME is running; it reconnects by itself. " + LinkDo},
	kindStalled:  {TopicMesh, "Link stalled", "the node is paused or overloaded, or the network drops its packets; the link is closed after LinkTimeout", LinkDo},
	kindApart:    {TopicMesh, "Isolated", LinkWhy, "run lateral doctor on NAME"},
	kindRefusing: {TopicMesh, "Commands refused", "every command needs one group with a majority of its voters", "start or reconnect the missing nodes. If they have ended for good: lateral recover NAME"},
	kindFragile: {TopicMesh, "No spare host", "the region has lost voters, and the loss of one more host can stop it",
		"start the node that has left, or one on another host; lateral mesh lists the voters"},
	kindBehind: {TopicAgreement, "Not confirmed", "that node may serve stale values, and tombstones are kept until it has caught up",
		"restore its links. If it is gone for good: lateral forget NAME"},
	kindDiffer: {TopicAgreement, "Replicas differ", "clients get different answers from different nodes", "lateral verify NAME lists the keys; --repair resyncs them"},
	kindEvicting: {TopicLoss, "Evicting", "the region is full, so elements are removed before they expire; an evicted session is a logged-out user",
		"raise MaxObjects or MaxBytes of NAME on all nodes, or maxmemory if their memory is full; or shorten the lifetime of its elements"},
	kindDropped: {TopicLoss, "Region cleared", "invalidations may have been missed, so the region was emptied rather than served stale; reads miss until it is refilled",
		"look for a crashed node or a missing link at that time; a larger LogBytes covers longer outages"},
	kindSkewed: {TopicLoss, "Changes rejected", "the writer's clock is more than MaxClockSkew ahead", "synchronise the clocks; lateral doctor --cluster shows their offsets"},
	kindTier:   {TopicLoss, "Writes dropped", "the disk or remote tier is failing or cannot keep up", "lateral doctor checks the tiers; lateral stats shows their queues"},
	kindColliding: {TopicLoss, "Writes collide", "in a replicated region each node decides alone, so counters, locks and queues go wrong",
		"set " + cache.OrderedLine("NAME") + " on all nodes, and restart them"},
	kindPartition: {TopicLoss, "Partition merged", "each side had its own primary, so a lock may have been granted twice, or a job run twice",
		"lateral mesh lists the keys. Where that must not happen, use Mode=exact"},
	kindSlow: {TopicSpeed, "Slow peer", "reads there are stale for that long, and writes that wait for acknowledgements are delayed",
		"check CPU, swap and network of NAME; of two nodes that report each other, begin with the one that more peers report"},
	kindExcluded: {TopicSpeed, "Left out", "writes with Acks=linked go on without that node; it is unready and holds its own clients back until it has caught up",
		"check CPU, swap and network of NAME; lateral doctor --cluster tests whether large packets pass"},
	kindRequests: {TopicSpeed, "Slow requests", "requests wait for acknowledgements, a disk, a remote tier or the CPU", "look for a slow peer first, then at the load of NAME"},
}

// slowAfter is far above the round trips of a busy LAN, and above one TCP retransmission.
const slowAfter = 250 * time.Millisecond

// behindBeats is the age of the stable time, in heartbeats, beyond which a member is behind.
// Progress is reported with heartbeats, so up to three are normal.
const behindBeats = 6

// linkFindings returns what is wrong with the node's own links.
func linkFindings(name string, endpoints []Endpoint) (out []Finding) {
	for e, l := range links(endpoints) {
		switch {
		case l.Down != "":
			out = append(out, Finding{Kind: kindDown, Subject: l.Peer, Level: Failure, Saw: "no link to " + l.Peer, Cause: l.Down})
		case l.Excluded != "":
			out = append(out, Finding{Kind: kindExcluded, Subject: l.Peer, Level: Warning, Saw: l.Peer + " does not keep up", Cause: l.Excluded})
		case e.Holding != "": // this node is the sick one, and its measurements would blame healthy peers
		case e.stalled(l):
			out = append(out, Finding{Kind: kindStalled, Subject: l.Peer, Level: Warning, Saw: "no heartbeat from " + l.Peer})
		case l.Delay >= slowAfter:
			out = append(out, Finding{Kind: kindSlow, Subject: l.Peer, Level: Warning, Saw: l.Peer + " lags by " + Seconds.Format(l.Delay.Seconds())})
		}
	}
	for _, e := range endpoints {
		if e.Holding != "" {
			out = append(out, Finding{Kind: kindExcluded, Subject: name, Level: Warning, Saw: name + " does not keep up", Cause: e.Holding})
		}
		if e.Apart != "" {
			out = append(out, Finding{Kind: kindApart, Subject: name, Level: Failure, Saw: name + " cannot join the cluster", Cause: e.Apart})
		}
		if s := e.Stable; s.Holder != "" && s.Millis > behindBeats*e.Heartbeat.Milliseconds() {
			f := Finding{Kind: kindBehind, Subject: s.Holder, Level: Warning}
			if dot := strings.LastIndexByte(s.Holder, '.'); strings.Contains(s.Holder[:dot+1], "/") {
				f.Subject = s.Holder[:dot] // without the endpoint
			}
			f.Saw = fmt.Sprintf("%s has not confirmed changes for %s", f.Subject, Seconds.Format(float64(s.Millis)/1000))
			// A linked member may only be waiting for a third one, which it reports itself.
			if !s.Linked {
				out = append(out, f)
			}
		}
	}
	return out
}

// mergeFindings combines what members have observed at about the same time, oldest first, and
// adds the advice. Each finding has one member.
func mergeFindings(all []Finding) []Finding {
	slices.SortStableFunc(all, func(a, b Finding) int { return int(a.Since - b.Since) })
	out, latest := []Finding{}, map[[2]string]int{}
	for _, f := range all {
		id := [2]string{f.Kind, f.Subject}
		if i, ok := latest[id]; ok && f.Since <= out[i].Until+linger {
			o := &out[i]
			o.Until, o.Level = max(o.Until, f.Until), max(o.Level, f.Level)
			if at, found := slices.BinarySearch(o.Members, f.Members[0]); !found {
				o.Members = slices.Insert(o.Members, at, f.Members[0])
			}
			continue
		}
		a := advice[f.Kind]
		f.Topic, f.Why, f.Do = a.topic, a.why, strings.ReplaceAll(a.do, "NAME", f.Subject)
		latest[id], out = len(out), append(out, f)
	}
	return out
}

// observedBy returns findings with the name of their member. It bounds those of peers.
func observedBy(member string, findings []Finding) []Finding {
	out := make([]Finding, min(len(findings), maxEvents))
	for i := range out {
		f := &findings[i]
		out[i] = Finding{Kind: clip(f.Kind), Subject: clip(f.Subject), Level: min(max(f.Level, OK), Failure), Saw: clip(f.Saw), Cause: clip(f.Cause),
			Since: f.Since, Until: f.Until, Members: []string{member}}
	}
	return out
}

// Remedy says what to do about a key that is missing or stale.
func Remedy(e *cache.Explanation) string {
	if len(e.Held) == 0 {
		return ""
	}
	own := &e.Held[0]
	differs := func(h cache.Holding) bool {
		return h.State == cache.KnownLive && h.Newest() != own.Newest() || own.State == cache.KnownLive && h.State != cache.KnownLive
	}
	switch {
	case own.Bypassed || slices.ContainsFunc(e.Held, func(h cache.Holding) bool { return h.Err != "" }):
		return "a peer is unreachable. " + LinkDo
	case coherence.Mode(e.Mode).Replicated() && slices.ContainsFunc(e.Held, differs):
		return "the nodes differ. If that lasts: " + strings.ReplaceAll(advice[kindDiffer].do, "NAME", e.Region)
	case own.State == cache.KnownLive:
		return "if this value is stale, its source was changed without an update or removal of the key: remove the key, and fix that writer"
	case own.Removed() || own.State == cache.KnownForgotten:
		return "a client removed the key: look at the application's log at the time of that version"
	case own.State == cache.KnownAbsent && !own.Room:
		return "the region is full, so the key may have been evicted: " + strings.ReplaceAll(advice[kindEvicting].do, "NAME", e.Region)
	}
	return "if it expired too early, raise the client's TTL, or MaxLifeSeconds and IdleTime of the region"
}
