// SPDX-License-Identifier: Apache-2.0

package sqltest

import (
	"fmt"
	"net/url"
	"os/exec"
	"strconv"
	"syscall"
	"testing"

	"lateral/internal/testutil/lab"
)

// A Kind is a SQL server product.
type Kind string

// The products.
const (
	MariaDB    Kind = "MariaDB"
	MySQL      Kind = "MySQL"
	PostgreSQL Kind = "PostgreSQL"
)

// Each server has an ordinary user with all privileges on one database.
const (
	User     = "app"
	Password = "s3cret @:/?#&%+"
	Database = "shop"
)

// A Server is a SQL server that runs until the test ends. Only the test's goroutine may call its methods.
type Server struct {
	directory
	Kind     Kind
	Port     int
	Settings []string // each NAME=VALUE; changes take effect at the next Boot

	host   *lab.Host // nil for loopback
	daemon *daemon   // nil while the server is down
}

// Start creates and starts a server with durable commits. It runs on host, or on loopback if host is nil.
func Start(t testing.TB, kind Kind, host *lab.Host) *Server {
	t.Helper()
	s := newServer(t, kind, host)
	s.initialize()
	s.Boot()
	setup := `CREATE DATABASE %[1]s; CREATE USER %[2]s IDENTIFIED BY '%[3]s'; GRANT ALL ON %[1]s.* TO %[2]s;`
	if kind == PostgreSQL {
		setup = `CREATE USER %[2]s PASSWORD '%[3]s'; CREATE DATABASE %[1]s OWNER %[2]s;`
	}
	_, err := output(s.client(""), fmt.Sprintf(setup, Database, User, Password))
	s.check(err)
	return s
}

func newServer(t testing.TB, kind Kind, host *lab.Host) *Server {
	t.Helper()
	lab.Long(t)
	s := &Server{directory: newDirectory(t), Kind: kind, Port: lab.Port(t), host: host}
	t.Cleanup(func() {
		if s.daemon != nil {
			s.Crash()
		}
		s.logIfFailed()
	})
	return s
}

// ReportTo makes the server's methods fail a subtest instead of the test that started the server, until the subtest ends.
func (s *Server) ReportTo(subtest testing.TB) {
	parent := s.t
	s.t = subtest
	subtest.Cleanup(func() { s.t = parent })
}

func (s *Server) initialize() {
	data := s.file("data")
	switch s.Kind {
	case PostgreSQL:
		s.run("initdb", "--pgdata", data, "--username", "root", "--encoding", "UTF8", "--no-sync")
		s.WriteFile("data/pg_hba.conf", "local all all trust\nlocal replication all trust\nhost all all all scram-sha-256\n")
	case MariaDB:
		s.run("mariadb-install-db", "--no-defaults", "--datadir="+data, "--auth-root-authentication-method=normal", "--skip-test-db",
			"--skip-name-resolve", "--innodb-log-file-size=8M")
	case MySQL:
		s.run("mysqld", "--no-defaults", "--user=root", "--datadir="+data, "--initialize-insecure", "--innodb-redo-log-capacity=8M")
	}
}

// Boot starts a server that is down, and waits until it accepts connections.
func (s *Server) Boot() {
	s.t.Helper()
	listen, port := s.listenAddress(), strconv.Itoa(s.Port)
	mysqlFlags := []string{"--no-defaults", "--datadir=" + s.file("data"), "--socket=" + s.file("socket"), "--bind-address=" + listen,
		"--port=" + port, "--server-id=" + port, "--log-bin=binlog", "--sync-binlog=1", "--performance-schema=0", "--innodb-buffer-pool-size=16M"}
	var cmd *exec.Cmd
	switch s.Kind {
	case PostgreSQL:
		cmd = s.command("postgres", "-D", s.file("data"), "-k", s.path, "-h", listen, "-p", port, "--shared-buffers=8MB", "--dynamic-shared-memory-type=mmap")
	case MariaDB:
		cmd = s.command("mariadbd", append(mysqlFlags, "--skip-name-resolve", "--innodb-log-file-size=8M")...)
	case MySQL:
		cmd = s.command("mysqld", append(mysqlFlags, "--user=root", "--mysqlx=0", "--innodb-redo-log-capacity=8M")...)
	}
	for _, setting := range s.Settings {
		cmd.Args = append(cmd.Args, "--"+setting)
	}
	s.daemon = s.startDaemon(s.host, cmd)
	lab.Eventually(s.t, lab.MaxWait, func() error {
		_, err := output(s.client(""), "SELECT 1;")
		return err
	})
}

func (s *Server) listenAddress() string {
	if s.host != nil {
		return "0.0.0.0"
	}
	return "127.0.0.1"
}

// Stop shuts the server down cleanly.
func (s *Server) Stop() {
	if s.Kind == PostgreSQL {
		s.daemon.end(syscall.SIGINT) // SIGTERM would wait for the clients
	} else {
		s.daemon.end(syscall.SIGTERM)
	}
	s.daemon = nil
}

// Crash ends the server without a shutdown, so that it has to recover from its log at the next Boot.
func (s *Server) Crash() {
	if s.Kind == PostgreSQL {
		// The immediate shutdown writes nothing more, like SIGKILL, but also waits until the children have exited.
		s.daemon.end(syscall.SIGQUIT)
	} else {
		s.daemon.end(syscall.SIGKILL)
	}
	s.daemon = nil
}

// Pause freezes the server. The kernel still accepts connections for it.
func (s *Server) Pause() { s.daemon.signalAll(syscall.SIGSTOP) }

// Resume continues a paused server.
func (s *Server) Resume() { s.daemon.signalAll(syscall.SIGCONT) }

// URL returns the URL with which User reaches Database.
func (s *Server) URL() string { return s.urlAt(s.Port) }

func (s *Server) urlAt(port int) string {
	address := "127.0.0.1"
	if s.host != nil {
		address = s.host.Addr.String()
	}
	scheme := "mysql"
	if s.Kind == PostgreSQL {
		scheme = "postgres"
	}
	return fmt.Sprintf("%s://%s@%s:%d/%s", scheme, url.UserPassword(User, Password), address, port, Database)
}

// SocketOption returns the URL option that selects the server's Unix socket.
func (s *Server) SocketOption() string {
	if s.Kind == PostgreSQL {
		return "host=" + s.path
	}
	return "socket=" + s.file("socket")
}

// asAdministrator returns a command for one of the server's client programs.
func (s *Server) asAdministrator(name string, args ...string) *exec.Cmd {
	login := []string{"--no-defaults", "--socket=" + s.file("socket"), "--user=root"}
	if s.Kind == PostgreSQL {
		login = []string{"--host", s.path, "--port", strconv.Itoa(s.Port), "--username", "root"}
	}
	return s.command(name, append(login, args...)...)
}

// client returns the command that runs the SQL on its standard input. database may be "".
func (s *Server) client(database string) *exec.Cmd {
	if s.Kind != PostgreSQL {
		return s.asAdministrator("mariadb", "--batch", "--unbuffered", "--skip-column-names", "--database="+database)
	}
	if database == "" {
		database = "postgres"
	}
	return s.asAdministrator("psql", "--quiet", "--tuples-only", "--no-align", "--set", "ON_ERROR_STOP=1", database)
}

// TrySQL runs statements in Database as the administrator, and returns the rows that they select.
func (s *Server) TrySQL(statements string) (string, error) {
	return output(s.client(Database), statements)
}

// SQL runs statements in Database as the administrator, and returns the rows that they select. An error fails the test.
func (s *Server) SQL(statements string) string {
	s.t.Helper()
	rows, err := s.TrySQL(statements)
	s.check(err)
	return rows
}

// AwaitSQL repeats a query until it returns want.
func (s *Server) AwaitSQL(query, want string) {
	s.t.Helper()
	lab.Eventually(s.t, lab.MaxWait, func() error {
		if got, err := s.TrySQL(query); err != nil || got != want {
			return fmt.Errorf("%s = %q, %v, want %q", query, got, err, want)
		}
		return nil
	})
}
