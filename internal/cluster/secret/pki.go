// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/tlsfiles"
)

// A PKI authenticates links with the operator's own certificates instead of a cluster secret. It
// needs this node's certificate, and the certificate of a CA that signs only cluster members. Its
// methods are safe for concurrent use.
type PKI struct{ files *tlsfiles.Set }

// OpenPKI reads the node's certificate, its key and the CA's certificate from PEM files. now is the
// wall clock; nil means time.Now.
func OpenPKI(cert, key, ca string, now func() time.Time) (*PKI, error) {
	return Me().OpenPKI(cert, key, ca, now)
}

// OpenPKI reads the node's certificate, its key and the CA's certificate, and checks the files'
// permissions for user u. A nil now means time.Now.
func (u User) OpenPKI(cert, key, ca string, now func() time.Time) (*PKI, error) {
	if now == nil {
		now = time.Now
	}
	// Verify this node's certificate against the CA for both roles, so that a mistake shows up here
	// rather than on every link.
	validate := func(m *tlsfiles.Material) error {
		if m.Certificate == nil || m.Roots == nil {
			return errors.New("a certificate, its key and the CA's certificate are all required")
		}
		chain, err := x509.ParseCertificates(slices.Concat(m.Certificate.Certificate...))
		if err != nil {
			return fmt.Errorf("%s: %w", cert, err)
		}
		for _, role := range [...]x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth} {
			if err := checkMember(m, chain, role, now()); err != nil {
				return fmt.Errorf("%s: no peer would accept it (hosts dial and are dialled, so it needs clientAuth and serverAuth): %w", cert, err)
			}
		}
		return nil
	}
	files, err := tlsfiles.Open(tlsfiles.Config{Use: cache.TLSForPeers, Cert: cert, Key: key, CAFile: ca, Verifies: true,
		CheckKey: u.CheckPrivate, CheckCA: u.checkWriteProtected, Validate: validate, Now: now})
	return &PKI{files}, err
}

// Status reports when the certificates in use expire, and whether their files can still be loaded.
func (p *PKI) Status() cache.TLSStatus { return p.files.Status() }

// Run reads the files again whenever one changes, until ctx ends.
func (p *PKI) Run(ctx context.Context, log *slog.Logger) error {
	p.files.Run(ctx, log)
	return nil
}

func (p *PKI) now() time.Time { return p.files.Config().Now() }

// checkMember verifies a member's certificate, shown[0], for the given role. The remaining certificates
// are intermediate CAs.
func checkMember(n *tlsfiles.Material, shown []*x509.Certificate, role x509.ExtKeyUsage, now time.Time) error {
	if len(shown) == 0 {
		return errors.New("it presents no certificate")
	}
	between := x509.NewCertPool()
	for _, c := range shown[1:] {
		between.AddCert(c)
	}
	_, err := shown[0].Verify(x509.VerifyOptions{Roots: n.Roots, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{role}})
	if err != nil {
		return certificateError(err, shown[0], now)
	}
	return nil
}

// explainError returns a readable error for a failed handshake or link. If the peer aborted and
// this node's certificate has expired, it reports the expiry as the cause.
func (p *PKI) explainError(n *tlsfiles.Material, err error) error {
	if ends := n.Certificate.Leaf.NotAfter; isRemote(err) && p.now().After(ends) {
		return fmt.Errorf("this host's certificate has expired, it was good until %s: put a new one into %s and %s; they are reloaded automatically",
			ends.UTC().Format(time.RFC3339), p.files.Config().Cert, p.files.Config().Key)
	}
	return explainTLSError(err)
}

// Client runs the TLS handshake on a dialed connection, using the operator's certificates. After an
// error, the caller must close raw.
func (p *PKI) Client(ctx context.Context, raw net.Conn) (net.Conn, error) {
	n := p.files.Current()
	cfg := baseTLSConfig(func(cs tls.ConnectionState) error {
		return checkMember(n, cs.PeerCertificates, x509.ExtKeyUsageServerAuth, p.now())
	})
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return n.Certificate, nil }
	return p.handshake(ctx, tls.Client(raw, cfg), n, nil)
}

// Server runs the TLS handshake on an accepted connection, using the operator's certificates.
func (p *PKI) Server(ctx context.Context, raw net.Conn) (net.Conn, error) {
	n := p.files.Current()
	var reason error
	cfg := baseTLSConfig(func(cs tls.ConnectionState) error {
		return checkMember(n, cs.PeerCertificates, x509.ExtKeyUsageClientAuth, p.now())
	})
	cfg.Certificates = []tls.Certificate{*n.Certificate}
	cfg.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		reason = oldVersion(h)
		return nil, nil
	}
	return p.handshake(ctx, tls.Server(raw, cfg), n, &reason)
}

// handshake runs the TLS handshake. If it fails and *reason was set during it, that more specific
// error is reported.
func (p *PKI) handshake(ctx context.Context, t *tls.Conn, n *tlsfiles.Material, reason *error) (net.Conn, error) {
	if err := t.HandshakeContext(ctx); err != nil {
		if reason != nil && *reason != nil {
			err = *reason
		}
		return nil, p.explainError(n, err)
	}
	return &tlsLink{Conn: t, forget: func() {}, explainError: func(err error) error { return p.explainError(n, err) }}, nil
}
