// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"
)

// A PKI authenticates links with the operator's own certificates instead of a cluster secret. It
// needs this node's certificate, and the certificate of a CA that signs only cluster members. Its
// methods are safe for concurrent use.
type PKI struct {
	user          User
	cert, key, ca string // paths of the PEM files
	now           func() time.Time
	tlsMaterial   atomic.Pointer[tlsMaterial]
}

type tlsMaterial struct {
	stamps [3]fileVersion
	cert   tls.Certificate
	roots  *x509.CertPool
}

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
	p := &PKI{user: u, cert: cert, key: key, ca: ca, now: now}
	return p, p.Reload()
}

// Reload reads the files again. After an error the old ones stay in use. Existing links are
// kept.
func (p *PKI) Reload() error {
	n := &tlsMaterial{stamps: p.stamps(), roots: x509.NewCertPool()}
	var err error
	if n.cert, err = p.user.readKey(p.cert, p.key); err != nil {
		return err
	}
	ca, err := p.user.readShared(p.ca)
	if err != nil {
		return err
	}
	if !n.roots.AppendCertsFromPEM(ca) {
		return fmt.Errorf("%s: there is no certificate in it (PEM) to check peers with", p.ca)
	}
	chain, err := x509.ParseCertificates(slices.Concat(n.cert.Certificate...))
	if err != nil {
		return fmt.Errorf("%s: %w", p.cert, err)
	}
	// Verify this node's certificate against the CA for both roles, so that a mistake shows up here
	// rather than on every link.
	for _, role := range [...]x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth} {
		if err := n.check(chain, role, p.now()); err != nil {
			return fmt.Errorf("%s: no peer would accept it (hosts dial and are dialled, so it needs clientAuth and serverAuth): %w", p.cert, err)
		}
	}
	p.tlsMaterial.Store(n)
	return nil
}

// readKey reads a certificate and its key, which only its owner may read.
func (u User) readKey(cert, key string) (pair tls.Certificate, err error) {
	st, err := os.Stat(key)
	if err != nil {
		return pair, err
	}
	if err := u.checkPrivate(key, st); err != nil {
		return pair, err
	}
	if pair, err = tls.LoadX509KeyPair(cert, key); err != nil {
		return pair, fmt.Errorf("%s with %s: %w", cert, key, err)
	}
	return pair, nil
}

// readShared reads a file that is not secret but must be write-protected, such as the CA's
// certificate, on which all trust depends.
func (u User) readShared(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if err := u.checkWriteProtected(path, st); err != nil {
		return nil, err
	}
	return io.ReadAll(f)
}

// Ends returns when this node's certificate expires.
func (p *PKI) Ends() time.Time { return p.tlsMaterial.Load().cert.Leaf.NotAfter }

func (p *PKI) stamps() [3]fileVersion {
	return [3]fileVersion{fileVersionOf(p.cert), fileVersionOf(p.key), fileVersionOf(p.ca)}
}

// Run reads the files again whenever one changes, until ctx ends.
func (p *PKI) Run(ctx context.Context, log *slog.Logger) error {
	return whenChanged(ctx, p.tlsMaterial.Load().stamps, p.stamps, func() {
		if err := p.Reload(); err != nil {
			log.Error("certificate not reloaded", "error", err)
		} else {
			log.Info("certificate reloaded", "file", p.cert, "until", p.tlsMaterial.Load().cert.Leaf.NotAfter)
		}
	})
}

// check verifies a member's certificate, shown[0], for the given role. The remaining certificates
// are intermediate CAs.
func (n *tlsMaterial) check(shown []*x509.Certificate, role x509.ExtKeyUsage, now time.Time) error {
	if len(shown) == 0 {
		return errors.New("it presents no certificate")
	}
	between := x509.NewCertPool()
	for _, c := range shown[1:] {
		between.AddCert(c)
	}
	_, err := shown[0].Verify(x509.VerifyOptions{Roots: n.roots, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{role}})
	if err != nil {
		return certificateError(err, shown[0], now)
	}
	return nil
}

// explainError returns a readable error for a failed handshake or link. If the peer aborted and
// this node's certificate has expired, it reports the expiry as the cause.
func (p *PKI) explainError(n *tlsMaterial, err error) error {
	if ends := n.cert.Leaf.NotAfter; isRemote(err) && p.now().After(ends) {
		return fmt.Errorf("this host's certificate has expired, it was good until %s: put a new one into %s and %s; they are reloaded automatically",
			ends.UTC().Format(time.RFC3339), p.cert, p.key)
	}
	return explainTLSError(err)
}

// Client runs the TLS handshake on a dialed connection, using the operator's certificates. After an
// error, the caller must close raw.
func (p *PKI) Client(ctx context.Context, raw net.Conn) (net.Conn, error) {
	n := p.tlsMaterial.Load()
	cfg := baseTLSConfig(func(cs tls.ConnectionState) error {
		return n.check(cs.PeerCertificates, x509.ExtKeyUsageServerAuth, p.now())
	})
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &n.cert, nil }
	return p.handshake(ctx, tls.Client(raw, cfg), n, nil)
}

// Server runs the TLS handshake on an accepted connection, using the operator's certificates.
func (p *PKI) Server(ctx context.Context, raw net.Conn) (net.Conn, error) {
	n := p.tlsMaterial.Load()
	var reason error
	cfg := baseTLSConfig(func(cs tls.ConnectionState) error {
		return n.check(cs.PeerCertificates, x509.ExtKeyUsageClientAuth, p.now())
	})
	cfg.Certificates = []tls.Certificate{n.cert}
	cfg.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		reason = oldVersion(h)
		return nil, nil
	}
	return p.handshake(ctx, tls.Server(raw, cfg), n, &reason)
}

// handshake runs the TLS handshake. If it fails and *reason was set during it, that more specific
// error is reported.
func (p *PKI) handshake(ctx context.Context, t *tls.Conn, n *tlsMaterial, reason *error) (net.Conn, error) {
	if err := t.HandshakeContext(ctx); err != nil {
		if reason != nil && *reason != nil {
			err = *reason
		}
		return nil, p.explainError(n, err)
	}
	return &tlsLink{Conn: t, forget: func() {}, explainError: func(err error) error { return p.explainError(n, err) }}, nil
}
