// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/console"
)

// PartyName names an endpoint as HOST/SERVICE ENDPOINT, or by its address if no
// more is known.
func PartyName(p cache.Party) string {
	if p.Service == "" {
		return p.Addr
	}
	return p.Host + "/" + p.Service + " " + p.Endpoint
}

func pidText(pid int) string {
	if pid == 0 {
		return ""
	}
	return fmt.Sprint(pid)
}

// LagText is the data that waits to be sent to a peer.
func LagText(l cache.Lag) string {
	if l.Changes == 0 {
		return "0"
	}
	return fmt.Sprintf("%d changes, %s, %d ms", l.Changes, console.Bytes(int64(l.Bytes)), l.Millis)
}

// StableText says up to which time all members have all changes, and which
// member is the last.
func StableText(s cache.StableStatus) string {
	switch {
	case s.Holder == "":
		return "no other member is known"
	case !s.Known:
		return "waiting for the first progress report of " + s.Holder + " (normal just after start)"
	case !s.Linked:
		return fmt.Sprintf("tombstones of the last %s are kept for %s, which is unreachable (gone for good? lateral forget)", msText(s.Millis), s.Holder)
	}
	return fmt.Sprintf("replicated to all members up to %s ago (slowest: %s)", msText(s.Millis), s.Holder)
}

func msText(ms int64) string { return (time.Duration(ms) * time.Millisecond).String() }

// TravelText is the round-trip time of changes in the last minute: median, 99th
// percentile and maximum.
func TravelText(s cache.Spread) string {
	if s.Count == 0 {
		return ""
	}
	round := func(d time.Duration) time.Duration { return d.Round(max(d/100, time.Microsecond)) }
	return fmt.Sprintf("%v, %v, %v", round(s.P50), round(s.P99), round(s.Max))
}

// BehindText is how far a peer is behind, as it reports itself.
func BehindText(l cache.LinkStatus) string {
	if l.Protocol != "mesh" || l.Behind.Millis < 0 {
		return ""
	}
	return msText(l.Behind.Millis)
}

// LeaseName names the member that grants a lease.
func LeaseName(l cache.LeaseStatus) string {
	return PartyName(cache.Party{Host: l.Host, Service: l.Service, Endpoint: l.Endpoint, Addr: l.Addr})
}

// StartAdvice says how to start a service, by hand or from a package.
func StartAdvice(service string) string {
	return "start it with lateral run --service " + service + " --config FILE, or with systemctl start lateral@" + service
}
