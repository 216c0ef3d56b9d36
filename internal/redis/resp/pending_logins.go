// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/netconn"
	"lateral/internal/redis/setting"
)

// pendingLogins holds the clients that have not logged in. Server.mu guards it.
//
// Their number is limited only by maxclients, which is fitted to the memory limit. Each holds at most
// 64 KiB of requests (twice wire.UnauthenticatedRequest), and gives up its slot when the server is full.
type pendingLogins struct {
	netconn.Pending[*client]
	late     uint64 // connections of a burst that were closed because they did not log in
	lateFrom string // the address of the latest one
	lateLog  logLimiter
}

// closeLateLogins closes the clients that have not logged in on time. It reports only those of a burst,
// since a single idle connection is usually a health check.
func (s *Server) closeLateLogins() {
	p, closed := &s.unauthenticated, 0
	s.mu.Lock()
	p.Expire(time.Now(), func(c *client, inBurst bool) {
		closeAtOnce(c.conn)
		if inBurst {
			closed++
			p.late, p.lateFrom = p.late+1, c.origin()
		}
	})
	from := p.lateFrom
	s.mu.Unlock()
	if closed > 0 && p.lateLog.allow(time.Minute) {
		s.log.Warn("RESP clients closed: they did not log in", "client", from, "connections", closed, "timeout", netconn.PendingTimeout)
	}
}

// origin returns the client's IP address, or the path of its Unix socket.
func (c *client) origin() string {
	if c.ip.IsValid() {
		return c.ip.String()
	}
	return c.conn.LocalAddr().String()
}

// describeAdmissionLocked adds to a status what keeps clients out.
func (s *Server) describeAdmissionLocked(st *cache.RespStatus) {
	st.LateLogins, st.LateLoginsFrom = s.unauthenticated.late, s.unauthenticated.lateFrom
	switch {
	case int64(st.MaxClients) == s.settings.Get(setting.MaxClients).Number:
	case st.MaxClients == s.config.ClientCeiling:
		st.MaxClientsLoweredBy = "the open file limit"
	default:
		st.MaxClientsLoweredBy = "maxmemory"
	}
}

// FreeSlots returns how many more clients fit within maxclients.
func (s *Server) FreeSlots() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.maxClients() - len(s.clients)
}
