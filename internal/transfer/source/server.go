// SPDX-License-Identifier: Apache-2.0

// Package source is the client of a Redis or Valkey server that is imported. Both the import command and the hosts
// use it to reach that server (server.go), to ask its Sentinels (sentinel.go), and to lock it (lock.go).
package source

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"lateral/internal/transfer/respclient"
)

// A Server describes how to connect to a Redis or Valkey server, or to a Sentinel.
type Server struct {
	Address  string `json:"address"`
	TLS      *TLS   `json:"tls,omitempty"` // nil for a plain connection
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
}

// TLS holds the contents of PEM files, because the other hosts cannot read the files themselves.
type TLS struct {
	CA   []byte `json:"ca,omitempty"` // if empty, the system's authorities are trusted
	Cert []byte `json:"cert,omitempty"`
	Key  []byte `json:"key,omitempty"`
}

// ErrNoAuthority is returned for a TLS.CA without a certificate.
var ErrNoAuthority = errors.New("it has no certificate in PEM")

// Config parses the certificates.
func (t *TLS) Config() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if t.CA != nil {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(t.CA) {
			return nil, ErrNoAuthority
		}
	}
	if t.Cert != nil {
		pair, err := tls.X509KeyPair(t.Cert, t.Key)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

const dialTimeout = 10 * time.Second

// Connect opens a connection to the server, without logging in.
func (s *Server) Connect(ctx context.Context) (net.Conn, error) {
	dialer := &net.Dialer{Timeout: dialTimeout}
	if s.TLS == nil {
		return dialer.DialContext(ctx, "tcp", s.Address)
	}
	config, err := s.TLS.Config()
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{NetDialer: dialer, Config: config}).DialContext(ctx, "tcp", s.Address)
}

// Greeting returns the first request of a connection, which logs in if the server has credentials.
func (s *Server) Greeting() []string {
	switch {
	case s.User != "":
		return []string{"AUTH", s.User, s.Password}
	case s.Password != "":
		return []string{"AUTH", s.Password}
	}
	return []string{"PING"}
}

// IsRefusal reports whether an error means that the server does not accept the user or the password.
func IsRefusal(err error) bool {
	return slices.ContainsFunc([]string{"NOAUTH", "WRONGPASS", "ERR AUTH"}, func(code string) bool { return respclient.Is(err, code) })
}

// MasterIn returns the address of a replica's master, or "" if info is a master's reply to INFO.
func MasterIn(info respclient.Reply) string {
	if info.Field("master_host") == "" {
		return ""
	}
	return net.JoinHostPort(info.Field("master_host"), info.Field("master_port"))
}

// A Dialer opens a connection to a server, as Server.Connect does.
type Dialer func(*Server, context.Context) (net.Conn, error)

// ClientName marks Lateral's own connections in the source's CLIENT LIST.
const ClientName = "lateral-import"

// A Conn is a connection that logs in by itself. After a failure, it reconnects on the next use.
type Conn struct {
	Server
	Timeout time.Duration // limits each wait for the server
	Dial    Dialer        // nil means Server.Connect
	IsNamed bool          // the connection gets the name ClientName, if the server allows that

	conn *respclient.Conn // nil while disconnected
}

// Failed adds the server's address to an error.
func (s *Server) Failed(err error) error { return fmt.Errorf("%s: %w", s.Address, err) }

// Open returns the underlying connection, which has logged in. It connects if necessary.
func (c *Conn) Open(ctx context.Context) (*respclient.Conn, error) {
	if c.conn != nil {
		return c.conn, nil
	}
	dial := c.Dial
	if dial == nil {
		dial = (*Server).Connect
	}
	raw, err := dial(&c.Server, ctx)
	if err != nil {
		return nil, c.Failed(err)
	}
	conn := respclient.New(raw, c.Timeout)
	defer context.AfterFunc(ctx, conn.Close)()
	if _, err := conn.Do(c.Greeting()...); err != nil {
		conn.Close()
		return nil, c.Failed(err)
	}
	if c.IsNamed {
		conn.Do("CLIENT", "SETNAME", ClientName) // a broken connection also fails the next request
	}
	c.conn = conn
	return conn, nil
}

// Pipeline sends requests together, and returns their replies, which may be errors.
func (c *Conn) Pipeline(ctx context.Context, requests ...[]string) ([]respclient.Reply, error) {
	conn, err := c.Open(ctx)
	if err != nil {
		return nil, err
	}
	keep := context.AfterFunc(ctx, conn.Close)
	replies, err := conn.Pipeline(requests...)
	if !keep() {
		err = context.Cause(ctx)
	}
	if err != nil {
		c.Close()
		return nil, c.Failed(err)
	}
	return replies, nil
}

// DoAll sends requests together, and returns their replies. It fails if the server refuses any of them.
func (c *Conn) DoAll(ctx context.Context, requests ...[]string) ([]respclient.Reply, error) {
	replies, err := c.Pipeline(ctx, requests...)
	if refusal := (respclient.Reply{Items: replies}).Err(); refusal != nil {
		return nil, c.Failed(refusal)
	}
	return replies, err
}

// Do sends one request, and fails if the server refuses it.
func (c *Conn) Do(ctx context.Context, words ...string) (respclient.Reply, error) {
	replies, err := c.DoAll(ctx, words)
	if err != nil {
		return respclient.Reply{}, err
	}
	return replies[0], nil
}

// Close disconnects. The Conn may be used again afterwards.
func (c *Conn) Close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}
