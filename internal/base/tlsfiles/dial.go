// SPDX-License-Identifier: Apache-2.0

package tlsfiles

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

const (
	// recheckInterval is how often a Dialer looks at its servers' certificates. A server renews its
	// certificate without closing connections, so only a new handshake shows the current one.
	recheckInterval = time.Minute
	recheckTimeout  = 5 * time.Second
)

// A Dialer connects to TLS servers with the current material of a set. It is safe for concurrent use.
type Dialer struct {
	Files *Set
	// DefaultRoots verifies the servers if the set has no authorities. If it is nil, the system's
	// authorities do.
	DefaultRoots *x509.CertPool

	mu      sync.Mutex
	servers map[string]*server // by address
}

// A server is an address that a Dialer's user has connected to.
type server struct {
	firstToExpire certificate // in the server's chain; zero if no handshake has got that far
	connections   int
	dialed        bool // since the last recheck
}

// Dial connects to a server, and verifies its certificate for the host in addr.
func (d *Dialer) Dial(ctx context.Context, limits *net.Dialer, addr string) (net.Conn, error) {
	conn, first, err := d.connect(ctx, limits, addr)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.servers == nil {
		d.servers = map[string]*server{}
	}
	s := d.servers[addr]
	if s == nil {
		s = &server{}
		d.servers[addr] = s
	}
	s.dialed = true
	s.note(first)
	if err != nil {
		return nil, err
	}
	s.connections++
	return &countedConn{conn, sync.OnceFunc(func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		s.connections--
	})}, nil
}

func (s *server) note(first certificate) {
	if first.Certificate != nil {
		s.firstToExpire = first
	}
}

// connect also returns the certificate of the server's chain that expires first, even if it has expired.
func (d *Dialer) connect(ctx context.Context, limits *net.Dialer, addr string) (_ net.Conn, first certificate, _ error) {
	m := d.Files.Current()
	config := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: d.DefaultRoots}
	if m.Roots != nil {
		config.RootCAs = m.Roots
	}
	if m.Certificate != nil {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return m.Certificate, nil }
	}
	conn, err := (&tls.Dialer{NetDialer: limits, Config: config}).DialContext(ctx, "tcp", addr)
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return nil, certificate{invalid.Cert, addr}, err
	}
	if err != nil {
		return nil, first, err
	}
	// The server stays valid for as long as any of its chains does.
	for _, chain := range conn.(*tls.Conn).ConnectionState().VerifiedChains {
		c := certificate{slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }), addr}
		if first.Certificate == nil || compareExpiry(c, first) > 0 {
			first = c
		}
	}
	return conn, first, nil
}

type countedConn struct {
	net.Conn
	closed func()
}

func (c *countedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

// Run keeps the files and the servers' certificates up to date, and lists the Dialer in a registry, until
// ctx is done. d may be nil.
func (d *Dialer) Run(ctx context.Context, registry *Registry, log *slog.Logger) {
	if d == nil {
		return
	}
	defer registry.Add(d)()
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { d.Files.Run(ctx, log) })
	sleep.Every(ctx, recheckInterval, func() { d.recheck(ctx) })
}

// recheck forgets the servers that are no longer used, and makes a handshake with each of the others.
func (d *Dialer) recheck(ctx context.Context) {
	d.mu.Lock()
	maps.DeleteFunc(d.servers, func(_ string, s *server) bool { return s.connections == 0 && !s.dialed })
	servers := maps.Clone(d.servers)
	d.mu.Unlock()
	for addr, s := range servers {
		conn, first, err := d.connect(ctx, &net.Dialer{Timeout: recheckTimeout}, addr)
		if err == nil {
			conn.Close()
		}
		d.mu.Lock()
		s.dialed = false
		s.note(first)
		d.mu.Unlock()
	}
}

// Status returns the status of the files, with the servers' certificate that expires first.
func (d *Dialer) Status() cache.TLSStatus {
	st := d.Files.Status()
	d.mu.Lock()
	defer d.mu.Unlock()
	var seen []certificate
	for _, addr := range slices.Sorted(maps.Keys(d.servers)) {
		if c := d.servers[addr].firstToExpire; c.Certificate != nil {
			seen = append(seen, c)
		}
	}
	if len(seen) > 0 {
		st.Certificates = append(slices.Clip(st.Certificates), slices.MinFunc(seen, compareExpiry).status(cache.CertificateServer))
	}
	return st
}
