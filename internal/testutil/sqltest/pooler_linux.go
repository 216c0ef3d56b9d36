// SPDX-License-Identifier: Apache-2.0

package sqltest

import (
	"fmt"
	"syscall"

	"lateral/internal/testutil/lab"
)

// A Pooler is a PgBouncer in transaction mode, on the machine of its PostgreSQL server. All clients of one user share one
// server connection, whose session state is discarded after each transaction.
type Pooler struct {
	directory
	server *Server
	port   int
}

// StartPgBouncer starts a Pooler that admits User and OwnUser.
func (s *Server) StartPgBouncer() *Pooler {
	s.t.Helper()
	p := &Pooler{newDirectory(s.t), s, lab.Port(s.t)}
	users := p.WriteFile("users", fmt.Sprintf("%q %q\n%q %[2]q\n", User, Password, OwnUser))
	config := p.WriteFile("pgbouncer.ini", fmt.Sprintf(`[databases]
* = host=127.0.0.1 port=%d
[pgbouncer]
listen_addr = %s
listen_port = %d
unix_socket_dir = %s
auth_type = scram-sha-256
auth_file = %s
pool_mode = transaction
default_pool_size = 1
server_reset_query_always = 1
`, s.Port, s.listenAddress(), p.port, p.path, users))
	daemon := p.startDaemon(s.host, p.command("pgbouncer", config))
	s.t.Cleanup(func() {
		daemon.end(syscall.SIGKILL)
		p.logIfFailed()
	})
	lab.Eventually(s.t, lab.MaxWait, func() error {
		_, err := output(s.asApplication(p.directory, p.port), "SELECT 1;")
		return err
	})
	return p
}

// URL returns the URL with which User reaches Database through the pooler.
func (p *Pooler) URL() string { return p.server.urlAt(p.port) }

// OccupyPool takes the server connection of User with an open transaction.
func (p *Pooler) OccupyPool() (release func()) {
	p.t.Helper()
	release, err := p.hold(p.server.asApplication(p.directory, p.port), "BEGIN; SELECT 1;\n")
	p.check(err)
	return release
}
