// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"net"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/wire"
	"lateral/internal/transfer/passthrough"
)

// This file keeps clients away from data that is being imported. Package passthrough relays them to the source of a
// live import.

func newImportGate(s *Server) *passthrough.Gate {
	return passthrough.New(passthrough.Config{
		Shared:        s.host.Shared,
		Bus:           s.host.Bus,
		Logger:        s.log,
		RunID:         s.host.Node,
		ServesClients: func() bool { return s.host.CheckRole() == nil },
		Hosts: func() []cache.HostStatus {
			if s.host.Replicator == nil {
				return nil
			}
			return s.host.Replicator.Status().Hosts
		},
		Access: func() passthrough.Access {
			return passthrough.Access{HasPassword: s.HasPassword(), IsProtected: s.host.Logins.Protected && s.listensRemotely.Load(),
				HasClusterMode: s.host.ClusterEnabled || s.host.ClusterPort != 0}
		},
		MaxClients: s.MaxClients,
		CloseClients: func() {
			for _, c := range s.allClients() {
				if !c.trusted {
					c.kill()
				}
			}
		},
	})
}

// passThrough gives a new connection to the gate.
func (s *Server) passThrough(ctx context.Context, conn net.Conn, from connectionOrigin) {
	var denial error
	if s.isProtected(netconn.RemoteIP(conn)) {
		denial = errProtected
	}
	s.gate.Take(passthrough.Client{
		Conn:   conn,
		Denial: denial,
		AnswerCheck: func(args [][]byte) []byte {
			var w wire.Writer
			if err := s.answerCheck(&w, args, false); err != nil {
				w.Error(err.Error())
			}
			return w.B
		},
		HasHungUp: func() bool { return rawsock.HungUp(conn) },
		Serve:     func() { s.serve(ctx, conn, from) },
		Close:     func() { closeConnection(conn) },
	})
}

// ImportSource describes the server that this host passes its clients through to, if there is one.
func (s *Server) ImportSource() passthrough.Status { return s.gate.Status() }

// awaitAdmitted is called when an import has blocked access to a region. It waits for the commands
// that had already passed that check. It waits about a second for busy clients. A client that is
// busy for longer is waiting for a peer or its socket, and checks the region again afterwards.
func (s *Server) awaitAdmitted() {
	s.space.WithCommandLock(func() {}) // Wait for a running script, and for the commands queued behind it.
	awaitClients(s.allClients(), time.Second, betweenRequests)
	s.space.WithCommandLock(func() {})
}

// betweenRequests reports whether a client is idle or waiting, rather than executing a command.
func betweenRequests(c *client) bool {
	free := c.mu.TryLock()
	if free {
		c.mu.Unlock()
	}
	return free || c.waiting.Load()
}
