// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package sqlservers

import (
	"errors"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/db/replication/arbiter"
	"lateral/internal/db/sqlwitness"
	"lateral/internal/testutil/sqltest"
)

// The manual's statements are all that the witness needs, and a fresh login reveals each way of taking that away.
func TestOwnUser(t *testing.T) {
	withEachServer(t, func(f fixture) {
		f.server.CreateOwnUser()
		s := f.openURL(sqltest.AsOwnUser(f.server.URL()), "cluster")
		f.replace(s, "", "first")
		f.expectRoute(s, arbiter.Route{Local: true, RunsHere: true})
		password := f.pick("ALTER USER lateral_witness IDENTIFIED BY ", "ALTER USER lateral_witness PASSWORD ")
		for _, change := range [][2]string{
			{password + "'another';", password + "'" + sqltest.Password + "';"},
			{f.pick("ALTER USER lateral_witness ACCOUNT LOCK;", "ALTER USER lateral_witness NOLOGIN;"),
				f.pick("ALTER USER lateral_witness ACCOUNT UNLOCK;", "ALTER USER lateral_witness LOGIN;")},
			{f.pick("REVOKE ALL ON lateral_witness.* FROM lateral_witness;", "REVOKE CONNECT ON DATABASE lateral_witness FROM PUBLIC, lateral_witness;"),
				f.pick("GRANT ALL ON lateral_witness.* TO lateral_witness;", "GRANT CONNECT ON DATABASE lateral_witness TO lateral_witness;")},
		} {
			f.server.SQL(change[0])
			err := s.Renew(f.ctx)
			if _, reported := s.Inspect(); !errors.Is(err, arbiter.ErrRefused) || !errors.Is(reported, arbiter.ErrRefused) {
				f.Errorf("after %s Renew = %v, and Inspect = %v; want refusals", change[0], err, reported)
			}
			f.server.SQL(change[1])
			if err := s.Renew(f.ctx); err != nil {
				f.Errorf("after %s Renew = %v, want success", change[1], err)
			}
		}
		f.server.Stop()
		if err := s.Renew(f.ctx); err == nil || errors.Is(err, arbiter.ErrRefused) {
			f.Errorf("Renew while the server is down = %v, want an error that is no refusal", err)
		}
	})
}

func (f fixture) expectRoute(s *sqlwitness.Store, want arbiter.Route) {
	f.Helper()
	_, readErr := s.Read(f.ctx)
	if got, err := s.Inspect(); got != want || errors.Join(readErr, err) != nil {
		f.Errorf("Inspect = %+v, %v, want %+v", got, errors.Join(readErr, err), want)
	}
}

func TestPgBouncerIsNoticed(t *testing.T) {
	f := start(t, sqltest.PostgreSQL)
	f.server.CreateOwnUser()
	url := f.server.StartPgBouncer().URL()
	f.expectRoute(f.openURL(url, "cluster"), arbiter.Route{Local: true, RunsHere: true, Pooled: true, SharesPool: true})
	f.expectRoute(f.openURL(sqltest.AsOwnUser(url), "cluster"), arbiter.Route{Local: true, RunsHere: true, Pooled: true})
	for _, wrong := range []string{strings.Replace(url, "@127", "x@127", 1), strings.Replace(url, "//", "//x", 1)} {
		if _, err := f.openURL(wrong, "cluster").Read(f.ctx); !errors.Is(err, arbiter.ErrRefused) {
			f.Errorf("Read with a wrong login = %v, want a refusal", err)
		}
	}
}

// A pooler for MySQL greets its clients itself. The proxy in this test imitates that by changing the connection's ID.
func TestMySQLPoolerIsNoticed(t *testing.T) {
	f := start(t, sqltest.MariaDB)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	address := "127.0.0.1:" + strconv.Itoa(f.server.Port)
	go func() {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		defer client.Close()
		server, err := net.Dial("tcp", address)
		if err != nil {
			return
		}
		defer server.Close()
		greeting := make([]byte, 1000)
		n, _ := server.Read(greeting)
		const versionStart = 5
		greeting[versionStart+slices.Index(greeting[versionStart:], 0)+2]++
		client.Write(greeting[:n])
		go io.Copy(client, server)
		io.Copy(server, client)
	}()
	url := strings.Replace(f.server.URL(), address, listener.Addr().String(), 1)
	f.expectRoute(f.openURL(url, "cluster"), arbiter.Route{Local: true, RunsHere: true, Pooled: true, SharesPool: true})
}

// A subscriber stops at the first change of a table that it lacks.
func TestPublishedDatabaseGetsNoTable(t *testing.T) {
	f := start(t, sqltest.PostgreSQL)
	f.server.SQL("CREATE PUBLICATION everything FOR ALL TABLES;")
	s := f.open()
	message := f.readFails(s, "subscribers")
	if got := f.server.SQL("SELECT count(*) FROM pg_publication_tables;"); got != "0" {
		f.Errorf("published tables = %s, want 0", got)
	}
	f.server.SQL(message[strings.Index(message, "CREATE TABLE"):])
	f.replace(s, "", "first")
}

// Instance is the same on all connections to a server, differs on its replica, and creates no table.
func TestInstance(t *testing.T) {
	withEachServer(t, func(f fixture) {
		instance := func(server *sqltest.Server) string {
			value, err := f.openURL(server.URL(), "cluster").Instance(f.ctx)
			if err != nil || value == "" {
				f.Fatalf("Instance = %q, %v, want a value", value, err)
			}
			return value
		}
		f.server.SQL("CREATE TABLE orders (id int);")
		replica := f.server.StartReplica()
		replica.AwaitSQL("SELECT count(*) FROM orders;", "0")
		if first, second, other := instance(f.server), instance(f.server), instance(replica); first != second || first == other {
			f.Errorf("instances = %s and %s, and %s on the replica; want only the last to differ", first, second, other)
		}
		if _, err := f.server.TrySQL("SELECT 1 FROM lateral_witness;"); err == nil {
			f.Error("the table exists, want none")
		}
	})
}
