// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// A Finding is the record of a health.Problem, or of something that happened, with the period during
// which it was observed. Its JSON form is sent to peers and stored on disk.
type Finding struct {
	Kind    string       `json:"kind"`
	Subject string       `json:"subject"` // a member or a region
	Level   health.Level `json:"level"`
	Saw     string       `json:"saw"`
	Cause   string       `json:"cause,omitempty"`
	Since   int64        `json:"since"` // Unix time
	Until   int64        `json:"until"` // when it was last observed
	// At is the time of an action in Unix microseconds, and 0 for other events. It orders the actions of
	// one second, and tells an action from a repetition of it.
	At int64 `json:"at_us,omitempty"`

	// The following fields are set by mergeFindings.
	Topic   string   `json:"topic,omitempty"`
	Why     string   `json:"why,omitempty"`
	Do      string   `json:"do,omitempty"`
	Members []string `json:"members,omitempty"` // the members that observed it
}

// keepAuthor copies the author of an action from another record of that action, if f has none.
func (f *Finding) keepAuthor(other *Finding) {
	if f.At != 0 {
		f.Cause = cmp.Or(f.Cause, other.Cause)
	}
}

// The kinds of findings that are plain events. The Kind of any other finding is the code of a
// health.Condition.
const (
	kindMark    = "mark"
	kindAction  = "action-" // a prefix; see Monitor.Action
	kindLeft    = "left"    // Subject has stopped, or is no longer a peer for another reason
	kindPrimary = "primary" // Subject is the new primary
)

func eventOf(p health.Problem) Finding {
	return Finding{Kind: p.Code, Subject: p.Subject, Level: p.Level, Saw: p.Text, Cause: strings.Join(p.Details, "; ")}
}

// sampledFinding returns a finding for the health condition with the given code. subject and value
// fill in the condition's message.
func sampledFinding(code, subject, value, cause string) Finding {
	return eventOf(health.Lookup(code).Describe(health.Problem{Subject: subject, Value: value, Details: []string{cause}}))
}

// problem returns the problem that the event records.
func (f *Finding) problem() health.Problem {
	p := health.Lookup(f.Kind).Describe(health.Problem{Subject: f.Subject, Text: f.Saw, Lasted: time.Duration(f.Until-f.Since) * time.Second})
	p.Code, p.Level = f.Kind, f.Level
	if f.Cause != "" {
		p.Details = []string{f.Cause}
	}
	return p
}

// A Reporter is a Source that also provides the node's full status. The status reveals conditions
// that samples do not.
type Reporter interface{ Status() cache.Status }

// linkingTime is how long a node that has just started may take to link with its peers.
const linkingTime = 3 * time.Second

// statusFindings converts the problems in a node's status into events.
func statusFindings(st *cache.Status) (out []Finding) {
	// Until a new process has links, all other hosts appear to be down. Do not record that as their
	// failure. Nor is it an event that a process is unready while it starts or stops.
	linking := st.Now.Sub(st.Started) < linkingTime
	wanted := func(c *health.Condition) bool {
		return c.Level > health.OK && c.Unready == "" && !(linking && (c.Fault || c.Relative))
	}
	for _, p := range health.Of(*st).Select(wanted) {
		out = append(out, eventOf(health.ForAllDatabases(st, p)))
	}
	return out
}

// remedy returns the remedy of a condition for the given subject, on one line.
func remedy(code, subject string) string {
	p := health.Lookup(code).Describe(health.Problem{Subject: subject})
	return p.RemedyLine()
}

// slowAfter is the delay at which a link or a request counts as slow. It is far above the
// round-trip time of a busy LAN, and above one TCP retransmission.
const slowAfter = 250 * time.Millisecond

// behindHeartbeats is the number of heartbeat intervals after which an unconfirmed change makes a
// member count as behind. Members confirm changes only with their heartbeats, so a delay of up to
// three intervals is normal.
const behindHeartbeats = 6

// linkFindings returns the problems of this node's own links. name is the node's name.
func linkFindings(name string, endpoints []Endpoint) (out []Finding) {
	for e, l := range links(endpoints) {
		switch {
		case l.Down != "":
			out = append(out, sampledFinding(health.Down, l.Peer, "", l.Down))
		case l.Excluded != "":
			out = append(out, sampledFinding(health.Excluded, l.Peer, "", l.Excluded))
		// This node is itself overloaded, so its measurements of silence and delay would blame
		// healthy peers. Report nothing about the peer.
		case e.Holding != "", e.Stalls:
		case e.stalled(l):
			out = append(out, sampledFinding(health.Stalled, l.Peer, "", ""))
		case l.Delay >= slowAfter:
			out = append(out, sampledFinding(health.Slow, l.Peer, Seconds.Format(l.Delay.Seconds()), ""))
		}
	}
	for _, e := range endpoints {
		if e.Holding != "" {
			out = append(out, sampledFinding(health.Excluded, name, "", e.Holding))
		}
		if e.Apart != "" {
			out = append(out, sampledFinding(health.Apart, name, "", e.Apart))
		}
		// Holder is the member that is furthest behind in confirming changes. Blame it only if
		// there is no link to it. A linked member may just be waiting for a third member, and then
		// reports that third member itself.
		if s := e.Stable; s.Holder != "" && !s.Linked && s.Millis > behindHeartbeats*e.Heartbeat.Milliseconds() {
			member := s.Holder
			if dot := strings.LastIndexByte(member, '.'); strings.Contains(member[:dot+1], "/") {
				member = member[:dot] // strip the endpoint from "host/service.endpoint"
			}
			out = append(out, sampledFinding(health.Behind, member, Seconds.Format(float64(s.Millis)/1000), ""))
		}
	}
	return out
}

// mergeFindings combines the findings of the same kind and subject that members observed at about
// the same time, and fills in Topic, Why and Do. The result is sorted oldest first. Each input
// finding must have exactly one entry in Members.
func mergeFindings(all []Finding, nouns textfmt.Nouns) []Finding {
	slices.SortStableFunc(all, func(a, b Finding) int { return cmp.Or(cmp.Compare(a.Since, b.Since), cmp.Compare(a.At, b.At)) })
	type identity struct {
		kind, subject string
		at            int64
	}
	out, latest := []Finding{}, map[identity]int{}
	for _, f := range all {
		// During an upgrade, a host of e2c1e59c also announces requests that may have had no effect.
		if strings.HasSuffix(f.Kind, "-request") {
			continue
		}
		f.Members = nouns.Names(f.Members)
		id := identity{f.Kind, f.Subject, f.At}
		if i, ok := latest[id]; ok && f.Since <= out[i].Until+eventGap {
			o := &out[i]
			o.Until, o.Level = max(o.Until, f.Until), max(o.Level, f.Level)
			o.keepAuthor(&f)
			if at, found := slices.BinarySearch(o.Members, f.Members[0]); !found {
				o.Members = slices.Insert(o.Members, at, f.Members[0])
			}
			continue
		}
		p := f.problem()
		f.Topic, f.Why, f.Do = p.Condition().Topic, p.Why, p.RemedyLine()
		latest[id], out = len(out), append(out, f)
	}
	return out
}

// observedBy returns a copy of findings that is attributed to member. Because the findings may come
// from a peer, it limits their number, text length and level.
func observedBy(member string, findings []Finding) []Finding {
	out := make([]Finding, min(len(findings), maxEvents))
	for i := range out {
		f := &findings[i]
		out[i] = Finding{Kind: clipText(f.Kind), Subject: clipText(f.Subject), Level: min(max(f.Level, health.OK), health.Failure), Saw: clipText(f.Saw), Cause: clipText(f.Cause),
			Since: f.Since, Until: f.Until, At: f.At, Members: []string{member}}
	}
	return out
}

// Remedy returns advice about a key that is missing or stale, based on what each host holds. It
// returns "" if e has no such information.
func Remedy(e *cache.Explanation) string {
	if len(e.Held) == 0 {
		return ""
	}
	own := &e.Held[0]
	mayBeEvicted, isDatabase := own.State == cache.KnownAbsent && !own.Room, health.IsPlainDatabase(e.Region, e.Mode)
	differs := func(h cache.Holding) bool {
		return h.State == cache.KnownLive && h.Newest() != own.Newest() || own.State == cache.KnownLive && h.State != cache.KnownLive
	}
	switch {
	case own.Bypassed || slices.ContainsFunc(e.Held, func(h cache.Holding) bool { return h.Err != "" }):
		return "a peer is unreachable. " + health.LinkRemedy
	case coherence.Mode(e.Mode).Replicated() && slices.ContainsFunc(e.Held, differs):
		return "the hosts have different versions of the key. If that persists: " + remedy(health.Differ, e.Region)
	case own.State == cache.KnownLive:
		return "if this value is stale, an application changed its source without updating or removing the key: remove the key, and fix that application"
	case own.Removed() || own.State == cache.KnownForgotten:
		return "a client removed the key: check the application's log for the time of that version"
	case mayBeEvicted && isDatabase:
		return "the database is full, so the key may have been evicted: raise maxmemory or the database's own limit"
	case mayBeEvicted:
		return "the region is full, so the key may have been evicted: " + remedy(health.Evicting, e.Region)
	case isDatabase: // Known.Room does not cover maxmemory or the database's own limit
		return "a database keeps no record of a missing key: it was deleted, has expired, or was never written. Check the application's deletions and TTLs. If lateral status shows evictions, raise maxmemory or the database's own limit"
	}
	return "if the key expired too early, give it a longer TTL, or raise the region's MaxLifeSeconds and IdleTime"
}
