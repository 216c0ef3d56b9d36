// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"

	"lateral/internal/base/cache"
)

// A link is the status of one link, with the name of its local endpoint.
type link struct {
	endpoint string
	cache.LinkStatus
}

// peerOf returns the label value for a link's peer: host/service, or the address of a Java node.
func peerOf(l *cache.LinkStatus) string {
	if l.To.Service == "" {
		return cmp.Or(l.To.Addr, l.Remote) // a Java node
	}
	return l.To.Host + "/" + l.To.Service
}

// native reports whether the link uses Lateral's own protocol. Links with Java nodes do not report
// Behind, and their Skew is only a rough estimate.
func (l *link) native() bool { return l.Protocol == "mesh" }

var linkInfos = []info[link]{
	{name: "link_info", help: "Protocol and direction of a link; always 1.", labels: []string{"protocol", "direction"}, of: func(l *link) []string { return []string{l.Protocol, l.Direction} }},
}

var linkFamilies = []family[link]{
	gauge("links_up", "Links of this node that are up.", sum, func(l *link) float64 { return 1 }),
	gauge("link_lag_changes", "Changes of this node that the peer has not acknowledged.", sum, func(l *link) float64 { return float64(l.Lag.Changes) }),
	gauge("link_lag_bytes", "Size in bytes of the changes counted by link_lag_changes.", sum, func(l *link) float64 { return float64(l.Lag.Bytes) }),
	gauge("link_lag_seconds", "Age of the oldest change that the peer has not acknowledged; 0 if there is none.", most, func(l *link) float64 {
		if l.Lag.Changes == 0 {
			return 0
		}
		return ms(l.Lag.Millis)
	}),
	gauge("link_behind_seconds", "Maximum age of changes by any member that the peer lacks, according to its last heartbeat.", most, func(l *link) float64 {
		if !l.native() || l.Behind.Millis < 0 {
			return unknown
		}
		return ms(l.Behind.Millis)
	}),
	gauge("link_unheard_seconds", "Maximum age of changes by the peer that this node lacks.", most, func(l *link) float64 {
		if !l.native() || l.Behind.Heard < 0 {
			return unknown
		}
		return ms(l.Behind.Heard)
	}),
	gauge("link_clock_skew_seconds", "Upper bound of the peer's clock minus this node's clock.", largest, func(l *link) float64 {
		if !l.native() {
			return unknown
		}
		return l.Skew.Seconds()
	}),
}

// largest returns the value that is farther from 0.
func largest(a, b float64) float64 {
	if max(b, -b) > max(a, -a) {
		return b
	}
	return a
}

var propagation = Family{Name: prefix + "link_propagation_seconds", Kind: Histogram, Labels: []string{"endpoint", "peer"},
	Help: "Time until the peer acknowledged a change. One change per 100 ms is sampled; on an idle link, heartbeats."}

var propagationDesc = prometheus.NewDesc(propagation.Name, propagation.Help, propagation.Labels, nil)

// collectPropagation exports the histograms of how long changes take to reach each peer.
func collectPropagation(out chan<- prometheus.Metric, rows []*labelGroup[link]) {
	for _, r := range rows {
		var h cache.Histogram
		native := false
		for _, l := range r.of {
			if l.native() {
				native = true
				h.Join(l.Travel.Times)
			}
		}
		if !native {
			continue
		}
		under := make(map[float64]uint64, len(h.Under))
		for i, n := range h.Under {
			under[cache.TravelBounds[i].Seconds()] = n
		}
		out <- prometheus.MustNewConstHistogram(propagationDesc, h.Count, h.Sum.Seconds(), under, r.labels...)
	}
}
