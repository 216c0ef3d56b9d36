// SPDX-License-Identifier: Apache-2.0

package history

import (
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// newPrimary returns an event and true if the primary has changed since this node last knew one.
func (r *recorder) newPrimary(order *cache.OrderStatus) (event Finding, changed bool) {
	if order == nil {
		return event, false
	}
	at := slices.IndexFunc(order.Hosts, func(h cache.HostStatus) bool { return h.Primary })
	if at < 0 {
		return event, false
	}
	is, was := order.Hosts[at].Name, r.primary
	r.primary = is
	if was == "" || was == is {
		return event, false
	}
	return Finding{Kind: kindPrimary, Subject: is, Saw: textfmt.Host(is) + " became the primary, replacing " + textfmt.Host(was)}, true
}

// dropRepeatedPrimaryEvents removes the events that announce the same primary as the preceding
// announcement. They come from hosts that were disconnected, and learned of the change late. events
// must be sorted by time, and is modified in place.
func dropRepeatedPrimaryEvents(events []Finding) []Finding {
	kept, primary := events[:0], ""
	for _, e := range events {
		if e.Kind == kindPrimary {
			if e.Subject == primary {
				continue
			}
			primary = e.Subject
		}
		kept = append(kept, e)
	}
	return kept
}
