// SPDX-License-Identifier: Apache-2.0

package tlsfiles

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// Material is the result of one load. It must not be modified.
type Material struct {
	// Certificate has the chain to present, with its Leaf. It is nil if the set has no certificate.
	Certificate *tls.Certificate
	// Roots holds the authorities. It is nil if the set names none, and is otherwise never nil, because
	// package tls would trust the system's authorities in place of a nil pool.
	Roots *x509.CertPool
	// AuthorityChecksum identifies the authorities, regardless of their order and of their files.
	AuthorityChecksum [sha256.Size]byte

	expiries []cache.CertificateStatus
	// bundle holds the authorities if there are at least minBundleSize. They are then not in expiries.
	bundle []certificate
	// serverPath is the certificate of a port for clients, followed by its known issuers. defect is the
	// result of serverDefect for it. Both are nil for other uses.
	serverPath []certificate
	defect     error
	// authorityError is set if some authorities could not be loaded, and connections may need them.
	authorityError error
}

// parse turns the contents of the files into material. It fails if no connection could work with them.
func (c *Config) parse(read contents) (*Material, error) {
	m := &Material{}
	authorities, authorityError := c.parseAuthorities(read.authorities)
	if c.CAText+c.CAFile+c.CADir != "" {
		m.trust(authorities)
	}
	mayLackIssuer := false
	if c.Cert != "" {
		listed, err := read.cert.certificates()
		if err != nil {
			return nil, err
		}
		leaf, key, err := matchKey(listed, read.key)
		if err != nil {
			return nil, err
		}
		path := issuerPath(leaf, listed, authorities)
		m.present(path, key, listed)
		if c.Use == cache.TLSForClients || c.Use == cache.TLSForHTTP {
			m.serverPath, m.defect = path, serverDefect(path)
			path = c.upToPublicRoot(path)
		}
		m.noteFirstExpiry(cache.CertificateOwn, path[:1])
		m.noteFirstExpiry(cache.CertificateIssuer, path[1:])
		mayLackIssuer = len(m.Certificate.Certificate) == 1 && !leaf.isIssuedBy(leaf)
	}
	switch {
	case !c.Verifies || m.Roots == nil:
		if mayLackIssuer {
			m.authorityError = authorityError
		}
	case len(authorities) == 0:
		return nil, authorityError
	// A tier's CA file is often a bundle of public authorities, of which only the server's matters. The
	// Dialer reports that authority as part of the server's chain.
	case c.Use == cache.TLSForTier:
		m.expiries = append(m.expiries, slices.MaxFunc(authorities, compareExpiry).status(cache.CertificateAuthority))
	case c.Use == cache.TLSForClients && len(authorities) >= minBundleSize:
		m.authorityError, m.bundle = authorityError, withoutRenewed(authorities)
	default:
		m.authorityError = authorityError
		m.noteFirstExpiry(cache.CertificateAuthority, withoutRenewed(authorities))
	}
	if c.Validate != nil {
		return m, c.Validate(m)
	}
	return m, nil
}

// parseAuthorities returns the authorities that can be loaded, and the first error.
func (c *Config) parseAuthorities(files []file) (all []certificate, firstError error) {
	for _, f := range files {
		list, err := f.certificates()
		firstError = cmp.Or(firstError, err)
		all = append(all, list...)
	}
	if len(all) == 0 && firstError == nil && c.CADir != "" {
		firstError = fmt.Errorf("%s has no certificates; openssl rehash creates the links to them", c.CADir)
	}
	return all, firstError
}

func (m *Material) trust(authorities []certificate) {
	m.Roots = x509.NewCertPool()
	var encoded [][]byte
	for _, a := range authorities {
		m.Roots.AddCert(a.Certificate)
		encoded = append(encoded, a.Raw)
	}
	slices.SortFunc(encoded, bytes.Compare)
	m.AuthorityChecksum = sha256.Sum256(slices.Concat(slices.CompactFunc(encoded, bytes.Equal)...))
}

// present builds the chain to send from a leaf's issuerPath and the certificates listed in the leaf's file.
func (m *Material) present(path []certificate, key crypto.PrivateKey, listed []certificate) {
	leaf := path[0]
	m.Certificate = &tls.Certificate{PrivateKey: key, Leaf: leaf.Certificate}
	// Send the path in order, and then the rest of the file, which may hold a path to another root. A
	// root from the authorities is left out, since a client that trusts it already has it.
	for _, c := range slices.Concat(path, listed) {
		isSent := slices.ContainsFunc(m.Certificate.Certificate, func(sent []byte) bool { return bytes.Equal(sent, c.Raw) })
		if !isSent && (c.source == leaf.source || !c.isIssuedBy(c)) {
			m.Certificate.Certificate = append(m.Certificate.Certificate, c.Raw)
		}
	}
}

// issuerPath returns a leaf followed by its issuers, as far as they are known. Among several
// certificates of one issuer, it takes the one that expires last.
func issuerPath(leaf certificate, candidates ...[]certificate) []certificate {
	path, all := []certificate{leaf}, slices.Concat(candidates...)
	for last := leaf; !last.isIssuedBy(last); {
		var issuers []certificate
		for _, c := range all {
			if last.isIssuedBy(c) && !slices.ContainsFunc(path, c.hasSameIdentity) {
				issuers = append(issuers, c)
			}
		}
		if len(issuers) == 0 {
			break
		}
		last = slices.MaxFunc(issuers, compareExpiry)
		path = append(path, last)
	}
	return path
}

// withoutRenewed drops each authority that another certificate with the same name and key outlasts.
func withoutRenewed(authorities []certificate) []certificate {
	return slices.DeleteFunc(slices.Clone(authorities), func(old certificate) bool {
		return slices.ContainsFunc(authorities, func(c certificate) bool { return c.hasSameIdentity(old) && c.NotAfter.After(old.NotAfter) })
	})
}

func (m *Material) noteFirstExpiry(role string, list []certificate) {
	if len(list) > 0 {
		m.expiries = append(m.expiries, slices.MinFunc(list, compareExpiry).status(role))
	}
}

func compareExpiry(a, b certificate) int { return a.NotAfter.Compare(b.NotAfter) }

func (c certificate) isIssuedBy(issuer certificate) bool {
	return bytes.Equal(c.RawIssuer, issuer.RawSubject) && issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

func (c certificate) hasSameIdentity(other certificate) bool {
	return bytes.Equal(c.RawSubject, other.RawSubject) && bytes.Equal(c.RawSubjectPublicKeyInfo, other.RawSubjectPublicKeyInfo)
}

func (c certificate) status(role string) cache.CertificateStatus {
	return cache.CertificateStatus{Role: role, Source: c.source, Subject: fmt.Sprintf("%.100s", textfmt.Escape(c.Subject.String())),
		Serial: cmp.Or(fmt.Sprintf("%X", c.SerialNumber.Bytes()), "0"), NotBefore: c.NotBefore, NotAfter: c.NotAfter}
}
