// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"net"

	"lateral/internal/cluster/netconn"
	"lateral/internal/redis/command"
	"lateral/internal/transfer/passthrough"
)

// This file connects the server with package passthrough, which relays clients to the source of a live import.

func newImportGate(s *Server) *passthrough.Gate {
	return passthrough.New(passthrough.Config{
		Shared:        s.config.Shared,
		Bus:           s.config.Bus,
		Logger:        s.log,
		RunID:         s.config.Node,
		ServesClients: func() bool { return s.checkRole() == nil },
		InContact:     s.hasCurrentSettings,
		MaxClients:    s.maxClients,
		CloseClients: func() {
			for _, c := range s.allClients() {
				if !c.trusted {
					kill(nil, c)
				}
			}
		},
	})
}

// hasCurrentSettings reports whether this host is in contact with the primary, if it has one.
func (s *Server) hasCurrentSettings() bool {
	return !s.space.Regions().AnyOrdered() || s.config.Replicator.Reads.HasLease() || s.relays()
}

// passThrough gives a new connection to the gate.
func (s *Server) passThrough(ctx context.Context, conn net.Conn, from connectionOrigin) {
	// This client is never served. It only lets the gate use the server's rules for logins.
	guest := &client{server: s, conn: conn, ip: netconn.RemoteIP(conn)}
	guest.access.client = guest
	guest.authenticated = guest.access.logInAsDefault()
	s.gate.Take(passthrough.Client{
		Conn:       conn,
		NeedsLogin: !guest.authenticated,
		CheckLogin: func(user, password string) error {
			return guest.access.checkLogin(&login{s.users.principal(user), sha256.Sum256([]byte(password))})
		},
		AnswerCheck: func(words []string) []byte {
			var args [][]byte
			for _, word := range words {
				args = append(args, []byte(word))
			}
			guest.out.B = nil
			if err := runCheck(guest, args); err != nil {
				guest.out.Error(err.Error())
			}
			return guest.out.B
		},
		Serve: func() {
			// A client that has disconnected during the switch may have repeated its requests on another connection.
			if hasHungUp(conn) {
				closeConnection(conn)
				return
			}
			s.serve(ctx, conn, from)
		},
		Close: func() { closeConnection(conn) },
	})
}

// controlGate implements LATERAL.IMPORT GATE.
func controlGate(c *client, request []byte) error {
	var q passthrough.Request
	if err := json.Unmarshal(request, &q); err != nil {
		return command.ErrSyntax
	}
	defer beginLongCommand(c)()
	reply, _ := json.Marshal(c.server.gate.Control(c.session.Context(), q, func() { kill(nil, c) }))
	c.out.Bytes(reply)
	return nil
}

// checkOwnsKeys refuses a backup while Lateral's keys are only a copy, which may be outdated.
func (s *Server) checkOwnsKeys() error {
	if source, _ := s.gate.Status(); source != "" {
		return errors.New("the import from " + source + " is not finished, so back up that server instead")
	}
	return nil
}

// ImportSource returns the address of the server that this host passes its clients through to, or "". If that
// server cannot serve them, failure says why.
func (s *Server) ImportSource() (address, failure string) { return s.gate.Status() }
