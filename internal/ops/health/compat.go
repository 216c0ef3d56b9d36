// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
)

// This file classifies problems that older releases report only as text.

// NoOrderedMode appears in the status of releases c582e3b and 7ef80dee in place of the
// configuration line of a peer's Mode, if that peer is too old to support Mode=ordered.
const NoOrderedMode = "an earlier release, which has no Mode=ordered"

// lacksOrderedMode reports whether s is the Mode setting of a peer that runs release 282077b or
// 513e499.
func lacksOrderedMode(s cache.Setting) bool { return s.Where == NoOrderedMode }

// unannouncedWaits returns a caveat for each replica that may take over later than o.TakeoverAfter
// says, because it runs a release up to 86bf055d. Such a replica neither knows the cluster's setting,
// nor announces its own.
func unannouncedWaits(o *cache.OrderStatus, reports []Report) (caveats []string) {
	for _, r := range reports {
		isHeir := func(h cache.HostStatus) bool { return h.Name == r.Host.Name && h.Votes && !h.Primary && !h.Witness }
		if o.TakeoverAfter > 0 && r.Host.Reported && !r.AnnouncesWait && slices.ContainsFunc(o.Hosts, isHeir) {
			caveats = append(caveats, textfmt.Host(r.Host.Name)+" runs an earlier release, and waits longer if its own takeover-after is longer (30s by default).")
		}
	}
	return caveats
}

// releasedAdvisesRecovery reports whether the text of an exact region's problem advises running
// lateral recover. The text must be inspected because the status of releases 513e499 and c582e3b
// has no Advice field. Their members (protocols 7 and 8) also send each other only a text to say
// why a Raft group cannot be founded.
func releasedAdvisesRecovery(problem string) bool {
	return strings.Contains(problem, "recover the region")
}

// releasedWarningCause derives the cause of a persistence warning from its text. It is needed for
// the status of release c582e3b, which has no Causes field.
func releasedWarningCause(p *cache.PersistenceStatus, warning string) cache.Cause {
	for _, name := range p.Missing {
		if strings.HasSuffix(warning, " "+name) {
			return cache.Cause{Code: DataMissing, Subject: name}
		}
	}
	if strings.HasPrefix(warning, p.Dir+" is in memory") {
		return cache.Cause{Code: Volatile, Subject: p.Dir}
	}
	return cache.Cause{Code: Unrestored}
}

// refusedForClock reports whether the reason for a missing link is clock skew, and if so returns
// the part of the text that describes the skew. Releases 282077b, 513e499 and c582e3b (protocols 5,
// 7 and 8) send that reason only as text.
func refusedForClock(reason string) (finding string, ok bool) {
	finding, _, ok = strings.Cut(reason, " (MaxClockSkew)")
	return finding, ok
}

// TooOld and TooOldByTwo are the last part of the message that explains why a peer is refused as
// too old to share the databases. The whole message has at most 200 bytes. It is sent as text,
// because the old peer shows it to its own operator.
const (
	TooOld = tooOldFor + "upgrade through 173fc03f" + orStopAll // for a peer that runs release 7ef80dee
	// for a peer that runs release c582e3b or earlier
	TooOldByTwo = tooOldFor + "upgrade through 7ef80dee and 173fc03f" + orStopAll
)

const (
	tooOldFor    = "too old for this cluster's databases: "
	orStopAll    = ", or stop all hosts and upgrade them together"
	withoutFiles = "; back up first if a build keeps its keys only in memory, as 513e499 does"
)

// upgradeRemedy returns the upgrade instructions if p is about a peer that was refused for being
// too old. Otherwise it returns "". It copies the instructions from the text of the refusal instead
// of using this build's own, because a host of release 173fc03f lists different releases in that
// text.
func (p *Problem) upgradeRemedy() string {
	if p.Code != Down && p.Code != HostMissing {
		return ""
	}
	for _, reason := range p.Details {
		_, ways, found := strings.Cut(reason, tooOldFor)
		switch {
		case strings.HasSuffix(reason, TooOld):
			return ways
		case found:
			return ways + withoutFiles
		}
	}
	return ""
}

// waitingForHostsCodes are the conditions whose usual remedy is to start the missing hosts or to
// take over.
var waitingForHostsCodes = []string{"host-unadmitted", "host-outdated", "host-lacks-writes", "no-majority"}

// adviseUpgrade rewrites the problems in s if a peer was refused for being too old, since only an
// upgrade helps.
func (s *Status) adviseUpgrade() {
	var refused []string
	var remedy string
	for i, p := range s.Problems {
		if ways := p.upgradeRemedy(); ways != "" {
			refused, remedy = append(refused, p.Subject), ways
			s.Problems[i].Why, s.Problems[i].Remedy = "the two hosts do not replicate their databases to each other", ways
		}
	}
	if len(refused) == 0 {
		return
	}
	// A host that waits for the refused peer is normally advised to run lateral takeover. The peer
	// is still running, so that would cause a split brain. Advise the upgrade instead.
	for i, p := range s.Problems {
		if slices.Contains(waitingForHostsCodes, p.Code) {
			s.Problems[i].Remedy = remedy
		}
	}
	// Drop the consequences of the refusal: the peer appears not to keep up, and its databases
	// differ in a way that no repair can fix.
	isEffect := func(p Problem) bool {
		isOrdered := func(d Database) bool { return d.Region == p.Subject && d.Mode == coherence.Ordered.String() }
		switch p.Code {
		case Excluded:
			return slices.Contains(refused, p.Subject)
		case Differ:
			return slices.ContainsFunc(s.Databases, isOrdered)
		}
		return false
	}
	s.Problems, s.Warnings = slices.DeleteFunc(s.Problems, isEffect), slices.DeleteFunc(s.Warnings, isEffect)
}

// isOldDefaultLimit reports whether two values of MaxObjects differ only because release c582e3b
// limits a database by default. That difference must be ignored, because an upgrade waits until the
// mesh reports no differences.
func isOldDefaultLimit(a, b cache.Setting, here, there *LinkEnd) bool {
	unbounded := a.Value == "-1" || b.Value == "-1" // no other key has this value
	return (here.LimitsDatabases || there.LimitsDatabases) && unbounded && a.Where == "default" && b.Where == "default"
}
