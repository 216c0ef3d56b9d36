// SPDX-License-Identifier: Apache-2.0

package health

import "lateral/internal/base/cache"

// findReleasedCertificates reads the status of releases up to a7161a0a, which has no Status.TLS and
// describes only the certificate for peers.
func findReleasedCertificates(expired bool) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		for _, e := range n.Endpoints {
			if len(n.TLS) == 0 && e.Security.Ends != "" && e.Security.Expired == expired {
				report(Problem{Key: e.Security.CertFile, Value: e.Security.Ends})
			}
		}
	})
}
