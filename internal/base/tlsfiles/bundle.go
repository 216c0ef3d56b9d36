// SPDX-License-Identifier: Apache-2.0

package tlsfiles

import (
	"bytes"
	"crypto/x509"
	"slices"

	"lateral/internal/base/cache"
)

const (
	// minBundleSize is how many authorities for clients make a bundle, such as /etc/ssl/certs. A bundle
	// nearly always has an expired authority that nobody uses and that the operator cannot remove, so only
	// the authorities that clients use are reported.
	minBundleSize = 20
	// maxNotedChain limits the signatures that one client can make NoteClient check.
	maxNotedChain = 5
)

// NoteClient records which authorities of a bundle have issued the certificates that a client has presented.
// The handshake may have failed, since that is how an authority that has already expired is noticed.
func (s *Set) NoteClient(presented []*x509.Certificate) {
	bundle := s.Current().bundle
	for _, c := range presented[:min(len(presented), maxNotedChain)] {
		for _, a := range bundle {
			if bytes.Equal(c.RawIssuer, a.RawSubject) && !s.isUsed(a) && (certificate{Certificate: c}).isIssuedBy(a) {
				s.usedAuthorities.Store(string(a.RawSubjectPublicKeyInfo), true)
			}
		}
	}
}

func (s *Set) isUsed(authority certificate) bool {
	_, used := s.usedAuthorities.Load(string(authority.RawSubjectPublicKeyInfo))
	return used
}

// bundleExpiry returns the authority that expires first among those that clients have used. Until a client
// has connected, it returns the authority that expires last.
func (s *Set) bundleExpiry(bundle []certificate) cache.CertificateStatus {
	first := slices.MaxFunc(bundle, compareExpiry)
	for _, a := range bundle {
		if compareExpiry(a, first) < 0 && s.isUsed(a) {
			first = a
		}
	}
	return first.status(cache.CertificateAuthority)
}
