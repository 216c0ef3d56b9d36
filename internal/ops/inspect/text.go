// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"fmt"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// StandaloneText describes a standalone node, which is not expected to have peers.
const StandaloneText = "standalone, with no port for peers. To add a host: lateral invite"

func pidText(pid int) string {
	if pid == 0 {
		return ""
	}
	return fmt.Sprint(pid)
}

// LagText formats the changes that a peer has not yet acknowledged: their number, size and age.
func LagText(l cache.Lag) string {
	if l.Changes == 0 {
		return "0"
	}
	return fmt.Sprintf("%d changes, %s, %d ms", l.Changes, console.Bytes(int64(l.Bytes)), l.Millis)
}

// StableText describes the stable time, up to which all members have received all changes, and the
// member that is furthest behind.
func StableText(s cache.StableStatus) string {
	switch {
	case s.Holder == "":
		return "not waiting for any peer"
	case !s.Known:
		return "waiting for the first progress report of " + s.Holder + " (normal just after start)"
	case !s.Linked:
		return fmt.Sprintf("tombstones of the last %s are kept for %s, which is unreachable (if it is permanently gone: lateral forget)", msText(s.Millis), s.Holder)
	}
	return fmt.Sprintf("replicated to all peers up to %s ago (slowest: %s)", msText(s.Millis), s.Holder)
}

// ProgressText describes the time up to which all members have received all changes, for display
// next to the lag of links. Even on healthy links that time is a few seconds old, which would seem
// to contradict a lag of zero. In that case the text is "no peer is behind", and otherwise it is
// the result of StableText.
func ProgressText(s cache.StableStatus) string {
	if s.Holder != "" && s.Known && s.Linked && s.Millis < usualProgressAge.Milliseconds() {
		return "no peer is behind"
	}
	return StableText(s)
}

func msText(ms int64) string { return (time.Duration(ms) * time.Millisecond).String() }

// RoundTripText formats round-trip times as their median, 99th percentile and maximum. It returns ""
// if there are no measurements.
func RoundTripText(s cache.Spread) string {
	if s.Count == 0 {
		return ""
	}
	round := func(d time.Duration) time.Duration { // to three significant digits
		unit := time.Microsecond
		for d/unit >= 1000 {
			unit *= 10
		}
		return d.Round(unit)
	}
	return fmt.Sprintf("%v, %v, %v", round(s.P50), round(s.P99), round(s.Max))
}

// usualProgressAge is how old a progress report can get on a healthy link, because reports are sent
// only with heartbeats.
const usualProgressAge = 3 * time.Second

// BehindText formats an upper bound on how far a peer is behind, from the peer's own progress
// report. It returns "" while another member is unreachable. The peer's reported progress then
// stalls because of the unreachable member, and says nothing about the peer.
func BehindText(l cache.LinkStatus, s cache.StableStatus) string {
	switch {
	case l.Protocol != "mesh", l.Behind.Millis < 0:
		return ""
	case s.Holder != "" && !s.Linked:
		return ""
	case l.Lag.Changes == 0 && l.Behind.Millis < usualProgressAge.Milliseconds():
		return "no"
	}
	return "≤ " + msText(l.Behind.Millis)
}

// startAdvice says how to start a service, by hand or from a package.
func startAdvice(service string) string {
	if service == "lateral" {
		return "start it with lateral run, or with systemctl start lateral"
	}
	return "start it with lateral run --service " + service + " --config FILE, or with systemctl start lateral@" + service
}

// ProtocolText returns the protocol of a link as it is shown to people.
func ProtocolText(l cache.LinkStatus, nouns textfmt.Nouns) string {
	if l.Protocol == "mesh" {
		return nouns.Either(l.Protocol, "lateral")
	}
	return l.Protocol
}
