// SPDX-License-Identifier: Apache-2.0

package sqltest

import (
	"bufio"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"sync"
)

// Dump returns the SQL that replaces the tables of Database with their present contents.
func (s *Server) Dump() string {
	s.t.Helper()
	cmd := s.asAdministrator("mariadb-dump", Database)
	if s.Kind == PostgreSQL {
		cmd = s.asAdministrator("pg_dump", "--clean", "--if-exists", Database)
	}
	dump, err := output(cmd, "")
	s.check(err)
	return dump
}

// LockTable blocks all access to a table until unlock is called.
func (s *Server) LockTable(table string) (unlock func()) {
	s.t.Helper()
	lock := "LOCK TABLES %s WRITE; SELECT 1;\n"
	if s.Kind == PostgreSQL {
		lock = "BEGIN; LOCK TABLE %s; SELECT 1;\n"
	}
	unlock, err := s.hold(s.client(Database), fmt.Sprintf(lock, table))
	s.check(err)
	return unlock
}

// hold starts a client, waits for the first row of its statements, and keeps its session open until release is called
// or the test ends.
func (d directory) hold(client *exec.Cmd, statements string) (release func(), err error) {
	d.t.Helper()
	stdin, err := client.StdinPipe()
	d.check(err)
	stdout, err := client.StdoutPipe()
	d.check(err)
	d.check(client.Start())
	release = sync.OnceFunc(func() {
		stdin.Close()
		_ = client.Wait() // the server may have refused the client, or may be gone
	})
	d.t.Cleanup(release)
	fmt.Fprint(stdin, statements)
	_, err = bufio.NewReader(stdout).ReadString('\n')
	return release, err
}

// asApplication returns the command of a client that logs in as User, through the Unix socket for the given port.
func (s *Server) asApplication(d directory, port int) *exec.Cmd {
	if s.Kind != PostgreSQL {
		return d.command("mariadb", "--no-defaults", "--socket="+d.file("socket"), "--user="+User, "--password="+Password, "--batch", "--unbuffered", Database)
	}
	cmd := d.command("psql", "--host", d.path, "--port", fmt.Sprint(port), "--username", User, "--quiet", "--tuples-only", "--no-align", Database)
	cmd.Env = append(cmd.Env, "PGPASSWORD="+Password)
	return cmd
}

// OccupyConnections opens connections as User until the server refuses one, and keeps them until the test ends. The
// server needs a low max_connections for that.
func (s *Server) OccupyConnections() {
	s.t.Helper()
	const most = 30
	for range most {
		if _, err := s.hold(s.asApplication(s.directory, s.Port), "SELECT 1;\n"); err != nil {
			return
		}
	}
	s.t.Fatalf("the server has accepted %d connections, want a lower limit", most)
}

// StartReplica starts a read-only server that replicates a server on loopback asynchronously.
func (s *Server) StartReplica() *Server {
	s.t.Helper()
	r := newServer(s.t, s.Kind, nil)
	if s.Kind == PostgreSQL {
		_, err := output(s.asAdministrator("pg_basebackup", "--pgdata", r.file("data"), "--write-recovery-conf", "--checkpoint", "fast", "--no-sync"), "")
		s.check(err)
		r.Boot()
		return r
	}
	r.initialize()
	r.Settings = []string{"read-only=1"}
	r.Boot()
	r.follow(s)
	return r
}

// follow makes a MariaDB or MySQL server replicate a server on loopback in its own network namespace.
func (s *Server) follow(source *Server) {
	follow := "CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT=%d, MASTER_USER='root'; START REPLICA;"
	if s.Kind == MySQL {
		follow = "CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=%d, SOURCE_USER='root', GET_SOURCE_PUBLIC_KEY=1; START REPLICA;"
	}
	_, err := output(s.client(""), fmt.Sprintf(follow, source.Port))
	s.check(err)
}

// StartTwin starts a second writable server on the machine of a MariaDB server. The two servers replicate to each other.
func (s *Server) StartTwin() *Server {
	s.t.Helper()
	twin := newServer(s.t, s.Kind, s.host)
	twin.initialize()
	twin.Boot()
	twin.follow(s)
	s.follow(twin)
	s.AwaitTwin(twin)
	return twin
}

// AwaitTwin waits until two servers have applied each other's writes so far. It fails if their replication has stopped.
func (s *Server) AwaitTwin(twin *Server) {
	s.t.Helper()
	for _, pair := range [][2]*Server{{s, twin}, {twin, s}} {
		mark := rand.Text()
		pair[0].SQL("CREATE TABLE IF NOT EXISTS marks (mark char(26) PRIMARY KEY); INSERT INTO marks VALUES ('" + mark + "');")
		pair[1].AwaitSQL("SELECT count(*) FROM marks WHERE mark = '"+mark+"';", "1")
	}
}

// Promote makes a replica writable.
func (s *Server) Promote() {
	s.t.Helper()
	if s.Kind == PostgreSQL {
		s.SQL("SELECT pg_promote();")
	} else {
		s.SQL("STOP REPLICA; SET GLOBAL read_only = 0;")
	}
}

// RestartAsPrimary makes a PostgreSQL replica writable without a promotion, so that it keeps its timeline.
func (s *Server) RestartAsPrimary() {
	s.t.Helper()
	s.Stop()
	s.check(os.Remove(s.file("data/standby.signal")))
	s.Boot()
}

// Interrupt breaks the connections of all ordinary users, in the harshest way after which the SQL witness can still choose a host
// at once. That is a crash of MySQL or MariaDB. Any restart of PostgreSQL could have been a failover.
func (s *Server) Interrupt() {
	s.t.Helper()
	if s.Kind == PostgreSQL {
		s.SQL("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename <> 'root';")
		return
	}
	s.Crash()
	s.Boot()
}
