// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"slices"
	"time"

	"lateral/internal/base/cache"
)

var tlsConditions = []*Condition{
	{
		Code: "certificate", Level: Warning, Advisory: true, Topic: TopicMesh, Headline: "Certificate expires", Delay: 15 * time.Minute,
		Sentence: "{node}: {value}",
		Why:      "new TLS connections fail once a certificate has expired",
		Remedy:   renewalRemedy,
		Find:     findCertificates(false),
	},
	{
		Code: "certificate-expired", Level: Failure, Topic: TopicMesh, Headline: "Certificate expired", Delay: time.Minute,
		Sentence: "{node}: {value}",
		Why:      "new TLS connections fail",
		Remedy:   renewalRemedy,
		Find:     findCertificates(true),
	},
	{
		Code: "certificate-not-loaded", Level: Failure, Topic: TopicMesh, Headline: "TLS files unusable", Delay: time.Minute,
		Sentence: "{node} cannot load its TLS files for {value}",
		Why:      "the host keeps using what it has loaded earlier, but only until it restarts",
		Remedy:   "repair the files on that host before it restarts; they are reloaded automatically",
		Find: eachTLS(func(_ *cache.Status, t cache.TLSStatus, report func(Problem)) {
			if t.LoadError != "" {
				report(Problem{Key: t.Use, Value: tlsUses[t.Use] + ": " + withoutControls(t.LoadError)})
			}
		}),
	},
	{
		Code: "certificate-unfit", Level: Failure, Topic: TopicMesh, Headline: "Certificate unfit", Delay: time.Minute,
		Sentence: "{node}: {value}",
		Why:      "clients that verify the certificate cannot connect to that host",
		Remedy:   "replace the certificate's files, which are reloaded automatically",
		Find: eachTLS(func(_ *cache.Status, t cache.TLSStatus, report func(Problem)) {
			if t.Defect != "" {
				report(Problem{Key: t.Use, Value: "TLS for " + tlsUses[t.Use] + ": " + withoutControls(t.Defect)})
			}
			// Many clients do not check names, so a missing name counts only once a client refuses the certificate.
			if t.AnnouncedName != "" && !t.CoversName && t.RecentlyRefused {
				report(Problem{Key: "name", Value: "its certificate is not valid for " + withoutControls(t.AnnouncedName) + ", which Sentinel and Cluster clients are given",
					Remedy: "add that name to the certificate, or set --announce-ip on that host to a name that the certificate has"})
			}
		}),
	},
	{
		Code: "tls-handshakes", Level: Warning, Advisory: true, Topic: TopicMesh, Headline: "TLS handshakes fail", Delay: 15 * time.Minute,
		Sentence: "{node} has had a failed TLS handshake in the last minute, from {value}",
		Why:      "that client cannot connect",
		Remedy:   "if it is one of your clients, correct its TLS settings or this host's certificate. The host's log lists other such clients",
		Find: eachTLS(func(_ *cache.Status, t cache.TLSStatus, report func(Problem)) {
			if t.RecentFailure != "" {
				report(Problem{Key: t.Use, Value: t.RecentFailure})
			}
		}),
	},
}

const renewalRemedy = "renew the certificate and replace its files, which are reloaded automatically"

// tlsUses completes the phrase "TLS for".
var tlsUses = map[string]string{cache.TLSForClients: "Redis clients", cache.TLSForHTTP: "--http", cache.TLSForPeers: "peers", cache.TLSForTier: "the tier"}

func eachTLS(find func(*cache.Status, cache.TLSStatus, func(Problem))) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		for _, t := range n.TLS {
			find(n, t, report)
		}
	})
}

// findCertificates returns a Finder for the certificates that are not valid, or for those that expire soon.
func findCertificates(invalid bool) Finder {
	return eachTLS(func(n *cache.Status, t cache.TLSStatus, report func(Problem)) {
		var seen []string // one certificate may have several roles
		for _, c := range t.Certificates {
			warning, identity := c.Warning(n.Now), c.Subject+" "+c.Serial
			if warning == "" || c.IsValid(n.Now) == invalid || slices.Contains(seen, identity) {
				continue
			}
			seen = append(seen, identity)
			report(Problem{Key: t.Use + " " + c.Role + " " + c.Source, Value: "TLS for " + cmp.Or(tlsUses[t.Use], t.Use) + ": " + withoutControls(warning),
				Remedy: certificateRemedy(t, c), Elsewhere: c.Role == cache.CertificateServer})
		}
	})
}

// certificateRemedy returns "" if renewalRemedy applies.
func certificateRemedy(t cache.TLSStatus, c cache.CertificateStatus) string {
	switch {
	case c.Role == cache.CertificateServer:
		return "renew the certificate on that server; this host looks at it again within a minute"
	case c.Role == cache.CertificateAuthority && t.Use == cache.TLSForTier:
		return "replace the file. If it was given to lateral tier, run that command again with the new file"
	case c.Role == cache.CertificateIssuer:
		return renewalRemedy + ". If that CA certificate is only a cross-signed copy of a root that the clients trust, remove it from the file"
	case c.Role == cache.CertificateAuthority:
		return "add the new CA certificate, and remove the old one when no certificate depends on it; the files are reloaded automatically"
	}
	return ""
}
