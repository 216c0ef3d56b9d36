// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/base/coherence"
)

// This file classifies what released builds report in words only.

// NoOrderedMode stands in place of the line of a peer's Mode in the status of c582e3b and 7ef80dee, if no line could
// make that ordered.
const NoOrderedMode = "an earlier release, which has no Mode=ordered"

// lacksOrderedMode reports whether a Mode is that of a peer of 282077b or 513e499.
func lacksOrderedMode(s cache.Setting) bool { return s.Where == NoOrderedMode }

// releasedAdvisesRecovery is for the status of 513e499 and c582e3b, which has no Advice, and for the obstacle
// to founding a group, which their protocols 7 and 8 pass between members as a sentence.
func releasedAdvisesRecovery(problem string) bool {
	return strings.Contains(problem, "recover the region")
}

// releasedWarningCause is for the status of c582e3b, which has no Causes.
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

// refusedForClock returns the finding in the reason for a missing link, if that is a clock. The
// protocols of 282077b, 513e499 and c582e3b (5, 7 and 8) carry such a reason as a sentence.
func refusedForClock(reason string) (finding string, ok bool) {
	finding, _, ok = strings.Cut(reason, " (MaxClockSkew)")
	return finding, ok
}

// These end the reason for a missing link with a peer that is refused the ordered regions. It travels as a sentence
// of at most 200 bytes, because that peer shows it to its own operator.
const (
	TooOld      = tooOldFor + "upgrade through 173fc03f" + orStopAll              // for 7ef80dee
	TooOldByTwo = tooOldFor + "upgrade through 7ef80dee and 173fc03f" + orStopAll // for c582e3b and earlier
)

const (
	tooOldFor    = "too old for this cluster's databases: "
	orStopAll    = ", or stop all hosts and upgrade them together"
	withoutFiles = "; back up first if a build keeps its keys only in memory, as 513e499 does"
)

// upgradeRemedy returns the remedy if a problem is such a missing link, or a listed host that is missing for that
// reason, and else "". The reason may be from a host of 173fc03f, which names other releases.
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

// waitingForHostsCodes has the conditions whose usual remedy is to start the missing hosts, or to take over.
var waitingForHostsCodes = []string{"host-unadmitted", "host-outdated", "host-lacks-writes", "no-majority"}

// adviseUpgrade gives a refused peer the one remedy that helps. A host that waits for that peer gets the same remedy,
// as a takeover would fork the databases. It drops what the refusal causes: the peer seems not to keep up, and its
// databases differ, which no repair can mend.
func (s *Status) adviseUpgrade() {
	var refused []string
	var remedy string
	for i, p := range s.Problems {
		if ways := p.upgradeRemedy(); ways != "" {
			refused, remedy = append(refused, p.Subject), ways
			s.Problems[i].Why, s.Problems[i].Remedy = "the two hosts exchange no keys of their databases", ways
		}
	}
	if len(refused) == 0 {
		return
	}
	for i, p := range s.Problems {
		if slices.Contains(waitingForHostsCodes, p.Code) {
			s.Problems[i].Remedy = remedy
		}
	}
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
