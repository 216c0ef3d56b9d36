// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"lateral/internal/base/cache"
)

var tlsFamilies = []family[cache.TLSStatus]{
	boolGauge("tls_files_loaded", "1 if the TLS files can be loaded as they are now, by use (clients, http, peers, tier).",
		func(t *cache.TLSStatus) bool { return t.LoadError == "" }),
	{name: "tls_failed_handshakes_total", help: "Failed TLS handshakes of Redis clients and HTTP clients.", kind: Counter, join: sum,
		of: func(t *cache.TLSStatus) float64 {
			if t.Use != cache.TLSForClients && t.Use != cache.TLSForHTTP {
				return unknown
			}
			return float64(t.FailedHandshakes)
		}},
}

// A certificateExpiry is the time that a certificate has left.
type certificateExpiry struct {
	use, role string
	seconds   float64
}

var certificateFamilies = []family[certificateExpiry]{
	gauge("tls_certificate_expires_in_seconds", "Time until the first certificate of a role (own, issuer, authority, server) expires; negative after that.",
		least, func(c *certificateExpiry) float64 { return c.seconds }),
}

var (
	tlsLevel         = newMetricSet([]string{"use"}, nil, tlsFamilies)
	certificateLevel = newMetricSet([]string{"use", "role"}, nil, certificateFamilies)
)

func collectTLS(out chan<- prometheus.Metric, st *cache.Status) {
	var expiries []certificateExpiry
	for _, t := range st.TLS {
		for _, c := range t.Certificates {
			expiries = append(expiries, certificateExpiry{t.Use, c.Role, float64(c.NotAfter.Unix() - st.Now.Unix())})
		}
	}
	tlsLevel.collect(out, groupByLabels(st.TLS, func(t *cache.TLSStatus) []string { return []string{t.Use} }))
	certificateLevel.collect(out, groupByLabels(expiries, func(c *certificateExpiry) []string { return []string{c.use, c.role} }))
}
