// SPDX-License-Identifier: Apache-2.0

// Package tlsport is the server side of TLS for clients. It gives each connection the current
// certificates, and leaves a trace of each failed handshake.
//
//   - port.go derives the configuration from a set of files.
//   - failures.go counts and logs failed handshakes.
//   - either.go serves clients with and without TLS on one port.
package tlsport

import (
	"crypto/tls"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/tlsfiles"
	"lateral/internal/cluster/rawsock"
)

// Options are the settings of a Port that do not come from its files.
type Options struct {
	ClientAuth   tls.ClientAuthType
	MinVersion   uint16 // TLS 1.2 is the least, whatever the value
	NoResumption bool
	Protocols    []string // for ALPN
}

// A Port serves TLS on any number of listeners. It is safe for concurrent use.
type Port struct {
	Files    *tlsfiles.Set
	options  Options
	failures failures
	name     atomic.Pointer[string] // see Announce

	mu       sync.Mutex // guards the fields below
	material *tlsfiles.Material
	config   *tls.Config // derived from material
}

// New returns a Port. The caller must run files.
func New(files *tlsfiles.Set, o Options, log *slog.Logger) *Port {
	return &Port{Files: files, options: o, failures: newFailures(log.With("use", files.Config().Use))}
}

// Config returns the configuration for one new connection. Each load of the files gets a configuration
// with its own keys for session tickets, so the client of a removed authority cannot resume a session.
func (p *Port) Config() *tls.Config {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.Files.Current(); m != p.material {
		p.material = m
		p.config = &tls.Config{Certificates: []tls.Certificate{*m.Certificate}, ClientAuth: p.options.ClientAuth, ClientCAs: m.Roots,
			MinVersion: max(p.options.MinVersion, tls.VersionTLS12), SessionTicketsDisabled: p.options.NoResumption, NextProtos: p.options.Protocols}
	}
	return p.config
}

// FollowingConfig returns a configuration that stays up to date, for a server that makes its own listener.
func (p *Port) FollowingConfig() *tls.Config {
	return &tls.Config{SessionTicketsDisabled: p.options.NoResumption,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return p.Config(), nil }}
}

// Listener returns a listener whose connections are of type *tls.Conn. The caller must pass each to Handshake.
func (p *Port) Listener(ln net.Listener) net.Listener { return listener{ln, p} }

type listener struct {
	net.Listener
	port *Port
}

func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return rawsock.TLSServer(conn, l.port.Config()), nil
}

// Announce records the host name or IP address that clients are given for the port, so that Status can
// compare the certificate with it.
func (p *Port) Announce(name string) { p.name.Store(&name) }

// Status returns the status of the files, with the failed handshakes.
func (p *Port) Status() cache.TLSStatus {
	st := p.Files.Status()
	p.failures.describe(&st)
	if name := p.name.Load(); name != nil {
		st.AnnouncedName, st.CoversName = *name, tlsfiles.CoversName(p.Files.Current().Certificate.Leaf, *name)
	}
	return st
}
