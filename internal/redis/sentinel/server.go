// SPDX-License-Identifier: Apache-2.0

// Package sentinel serves the part of the Redis Sentinel protocol that clients use to find their
// master. The master is the host that package topology chooses for the client, so clients on
// different hosts get different masters.
//
// The port needs no login, because most clients send no password to a Sentinel. Those that send one
// get OK, and the password is never compared, so the port cannot be used to guess it. In return the
// port reveals nothing but addresses, has no command that changes the cluster, and keeps only a
// bounded amount of state.
//
//   - server.go accepts and limits connections.
//   - session.go answers the commands of a connection, and queries.go the SENTINEL command.
//   - events.go sends +switch-master to subscribers.
//   - names.go remembers the master names that those events must carry.
package sentinel

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/netconn"
	"lateral/internal/redis/topology"
)

// Limits on what a client can make the server hold. At a limit on connections, the oldest connection
// is closed, so that idle connections cannot lock out a client that needs a new master.
const (
	// MaxConnections keeps the buffers and stacks of all connections at about 32 MB.
	MaxConnections = 1024
	// sharePerAddress lets one address have a quarter of the connections, which is enough for the
	// workers of a web server.
	sharePerAddress = 4

	maxRequestSize   = 4 << 10 // the longest real request is a HELLO with a password
	maxNameLength    = 128     // of a master, a channel or a pattern; real names are one short word
	maxSubscriptions = 32      // of one connection; node-redis has the most, with 6

	// ioTimeout limits a TLS handshake, and the time that a client may leave a reply unread.
	ioTimeout   = 10 * time.Second
	acceptRetry = 100 * time.Millisecond
)

// A Directory provides the hosts, and a channel that is closed when they change.
type Directory interface {
	Map() (topology.Map, <-chan struct{})
}

// Config configures a Server.
type Config struct {
	Directory Directory
	// MasterNames are the names that SENTINEL MASTERS lists. All other subcommands accept any name.
	MasterNames    []string
	RedisVersion   string
	MaxConnections int // 0 means the constant MaxConnections
	Logger         *slog.Logger
}

// A Server answers Sentinel clients while Run is running.
type Server struct {
	config      Config
	connections netconn.Set[net.Conn]
	names       nameBook
	lastID      atomic.Int64
	// downSince is when the directory last stopped offering hosts. It is nil while hosts are offered.
	downSince atomic.Pointer[time.Time]
}

// New returns a Server, but does not start it.
func New(c Config) *Server {
	c.MaxConnections = cmp.Or(c.MaxConnections, MaxConnections)
	s := &Server{config: c}
	s.downSince.Store(new(time.Time))
	return s
}

// Run serves the listeners until ctx is done. It then closes them and all connections.
func (s *Server) Run(ctx context.Context, listeners ...net.Listener) {
	var running sync.WaitGroup
	defer running.Wait()
	changed := s.noteAvailability()
	for _, ln := range listeners {
		defer ln.Close()
		running.Go(func() { s.accept(ctx, ln, &running) })
	}
	for {
		select {
		case <-changed:
			changed = s.noteAvailability()
		case <-ctx.Done():
			return
		}
	}
}

// noteAvailability updates s.downSince, and returns a channel that is closed when it must be called
// again.
func (s *Server) noteAvailability() <-chan struct{} {
	hosts, changed := s.config.Directory.Map()
	for _, h := range hosts {
		if h.Service != topology.None {
			s.downSince.Store(nil)
			return changed
		}
	}
	s.downSince.CompareAndSwap(nil, new(time.Now()))
	return changed
}

// electionTime is longer than the hosts need to replace a primary that has stopped responding.
const electionTime = 3 * time.Second

// isDown reports whether this host has known no serving host since its start, or for longer than an
// election takes.
func (s *Server) isDown() bool {
	since := s.downSince.Load()
	return since != nil && time.Since(*since) > electionTime
}

func (s *Server) accept(ctx context.Context, ln net.Listener, running *sync.WaitGroup) {
	limits := netconn.Limits{Total: s.config.MaxConnections, PerIP: max(s.config.MaxConnections/sharePerAddress, 1)}
	failing := false
	for {
		conn, err := ln.Accept()
		if errors.Is(err, net.ErrClosed) || (err != nil && ctx.Err() != nil) {
			return
		}
		if err != nil { // Most likely the process is out of file descriptors.
			if !failing {
				s.config.Logger.Warn("Sentinel client not accepted", "error", err)
			}
			failing = true
			sleep.For(ctx, acceptRetry)
			continue
		}
		failing = false
		// Closing a TLS connection writes to it and may block, so track and close the socket below it.
		socket := conn
		if secure, ok := conn.(*tls.Conn); ok {
			socket = secure.NetConn()
		}
		if oldest := s.connections.Add(socket, netconn.RemoteIP(conn), limits); oldest != nil {
			oldest.Close()
		}
		running.Go(func() {
			defer s.connections.Remove(socket)
			s.serve(ctx, conn, socket)
		})
	}
}

// serve runs a connection until it ends. socket is conn without its TLS layer.
func (s *Server) serve(ctx context.Context, conn, socket net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { socket.Close() })
	client := topology.Client{IP: netconn.RemoteIP(conn), LocalIP: netconn.IP(conn.LocalAddr().String()), Protocol: topology.Sentinel}
	if secure, ok := conn.(*tls.Conn); ok {
		handshake, cancel := context.WithTimeout(ctx, ioTimeout)
		defer cancel()
		if err := secure.HandshakeContext(handshake); err != nil {
			return
		}
		client.TLS = true
	}
	session := &session{server: s, conn: conn, client: client, id: s.lastID.Add(1)}
	session.run(ctx)
	cancel()
	session.notifying.Wait()
}
