// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
)

// protocol is the ALPN name that both sides send, so that TLS connections for other protocols fail
// in the handshake.
const protocol = "lateral"

// serverSuffix follows the fingerprint of the secret in the server name that a dialler sends.
const serverSuffix = ".lateral"

// baseTLSConfig returns the TLS configuration that both ends of a link share. The standard
// verification is disabled, and verify alone checks the peer's certificate. Host names do not
// matter, because peers are dialed at the addresses from their announcements.
func baseTLSConfig(verify func(tls.ConnectionState) error) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{protocol},
		SessionTicketsDisabled: true, // each link is authenticated again
		ClientAuth:             tls.RequireAnyClientCert,
		InsecureSkipVerify:     true,
		VerifyConnection:       verify,
	}
}

// A tlsLink is a link that is secured with TLS. Closing it removes it from its Ring.
type tlsLink struct {
	*tls.Conn
	forget       func()
	explainError func(error) error
	// own is the authority that signed this node's certificate. It is nil with the operator's PKI.
	own    *authority
	theirs *authority
	proven []Secret // further secrets that the peer has shown to know; guarded by Ring.mu
}

func (c *tlsLink) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil {
		err = c.explainError(err)
	}
	return n, err
}

func (c *tlsLink) Close() error {
	c.forget()
	return c.Conn.Close()
}

// Client runs the TLS handshake on a dialed connection. Errors are worded for operators. After an
// error, the caller must close raw.
func (r *Ring) Client(ctx context.Context, raw net.Conn) (net.Conn, error) {
	k := r.keys.Load()
	c := &tlsLink{own: k.authorities[0], explainError: explainTLSError}
	cfg := baseTLSConfig(func(cs tls.ConnectionState) (err error) {
		c.theirs, err = k.check(cs.PeerCertificates, x509.ExtKeyUsageServerAuth)
		return err
	})
	cfg.ServerName = c.own.secret.Fingerprint() + serverSuffix
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return c.own.certificate(), nil
	}
	c.Conn = tls.Client(raw, cfg)
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, explainTLSError(err)
	}
	return r.registerLink(c)
}

// Server runs the TLS handshake on an accepted connection, subject to the deadline that is set on
// raw. Errors are worded for operators.
func (r *Ring) Server(ctx context.Context, raw net.Conn) (net.Conn, error) {
	k := r.keys.Load()
	c := &tlsLink{own: k.authorities[0], explainError: explainTLSError}
	// reason is a problem found in the ClientHello, which explains more than the handshake's error.
	var reason error
	cfg := baseTLSConfig(func(cs tls.ConnectionState) (err error) {
		c.theirs, err = k.check(cs.PeerCertificates, x509.ExtKeyUsageClientAuth)
		return err
	})
	// Answer with a certificate from the secret that the dialer uses, if this node has it.
	cfg.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		var own *authority
		if own, reason = k.authorityFor(h); own != nil {
			c.own = own
		}
		return nil, nil
	}
	cfg.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.own.certificate(), nil }
	c.Conn = tls.Server(raw, cfg)
	if err := c.HandshakeContext(ctx); err != nil {
		if reason != nil {
			err = reason
		}
		return nil, explainTLSError(err)
	}
	return r.registerLink(c)
}

// authorityFor returns the certificate authority of the secret that a ClientHello asks for, or nil.
// An error says why the handshake is going to fail. The caller continues the handshake anyway, so
// that the dialer receives this node's certificate and can report which secret this node uses.
func (k *derivedKeys) authorityFor(h *tls.ClientHelloInfo) (*authority, error) {
	if err := oldVersion(h); err != nil {
		return nil, err
	}
	f, ok := strings.CutSuffix(h.ServerName, serverSuffix)
	if !ok || !isFingerprint(f) {
		return nil, nil
	}
	for _, a := range k.authorities {
		if a.secret.Fingerprint() == f {
			return a, nil
		}
	}
	return nil, &Other{f}
}

func oldVersion(h *tls.ClientHelloInfo) error {
	if slices.Contains(h.SupportedVersions, tls.VersionTLS13) {
		return nil
	}
	return errors.New("it does not offer TLS 1.3, which is required")
}

// registerLink adds a link to the ring, so that it is closed when one of its secrets is removed. It
// fails if that happened during the handshake.
func (r *Ring) registerLink(c *tlsLink) (net.Conn, error) {
	c.forget = sync.OnceFunc(func() {
		r.mu.Lock()
		delete(r.links, c)
		r.mu.Unlock()
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.validLocked(c) {
		return nil, fmt.Errorf("the secret %s has just ended on this host", c.theirs.secret.Fingerprint())
	}
	r.links[c] = struct{}{}
	return c, nil
}

// Prove records that the peer of a connection from Client or Server has sent the given secrets over it. The
// connection then stays open for as long as one of them is valid, because the peer could open a new connection
// with that secret anyway. Each call replaces the secrets of the previous call.
func (r *Ring) Prove(conn net.Conn, secrets []Secret) {
	for {
		switch c := conn.(type) {
		case *tlsLink:
			r.mu.Lock()
			c.proven = secrets
			r.mu.Unlock()
			return
		case interface{ NetConn() net.Conn }:
			conn = c.NetConn()
		default: // the operator's certificates have authenticated the connection
			return
		}
	}
}

func (r *Ring) validLocked(c *tlsLink) bool {
	isValid := func(s Secret) bool { return slices.Contains(r.keys.Load().secrets, s) }
	return isValid(c.own.secret) && isValid(c.theirs.secret) || slices.ContainsFunc(c.proven, isValid)
}

// closeRevokedLinksLocked closes the links whose secret was removed. Both sides then reconnect with
// a valid secret.
func (r *Ring) closeRevokedLinksLocked() {
	for c := range r.links {
		if !r.validLocked(c) {
			delete(r.links, c)
			c.NetConn().Close() // skip the TLS shutdown, because the peer is no longer trusted
		}
	}
}

// ErrTheyRefuse is wrapped by the error for a connection that the peer has rejected without giving
// a detailed reason.
var ErrTheyRefuse = errors.New("it does not accept this host's certificate")

// ErrOverloaded is the error for a handshake that the peer has refused without looking at the credentials.
var ErrOverloaded = errors.New("it takes no handshakes for now: too many from this address, or from unauthenticated peers, have failed; its log names them")

// explainTLSError converts a TLS error into a message that an operator can act on.
func explainTLSError(err error) error {
	if plain := (tls.RecordHeaderError{}); errors.As(err, &plain) {
		return fmt.Errorf("it answers without TLS: that host has no cluster secret; copy cluster.secret to it (%w)", err)
	}
	if op := (*net.OpError)(nil); isRemote(err) && errors.As(err, &op) {
		if op.Err.Error() == "tls: access denied" { // sent by package mesh before any cryptography
			return ErrOverloaded
		}
		return fmt.Errorf("%w (%w): its secret differs, or the clocks do; its log says which", ErrTheyRefuse, op.Err)
	}
	if bad := (*tls.CertificateVerificationError)(nil); errors.As(err, &bad) {
		return bad.Err
	}
	return err
}

// isRemote reports whether the other side has ended the handshake with an alert.
func isRemote(err error) bool {
	op := (*net.OpError)(nil)
	return errors.As(err, &op) && op.Op == "remote error"
}
