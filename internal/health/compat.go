// SPDX-License-Identifier: Apache-2.0

package health

import (
	"strings"

	"lateral/cache"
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
