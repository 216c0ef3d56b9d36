// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package sqlservers

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/db/replication/arbiter"
	"lateral/internal/db/sqlwitness"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/sqltest"
)

// The store is a compare-and-swap register for each cluster, and reports the server's problems clearly.
func TestStore(t *testing.T) {
	withEachServer(t, func(f fixture) {
		f.run("exact comparisons", testExactComparisons)
		f.run("race", func(f fixture) { testRace(f, f.server.URL()) })
		f.run("test rows", testTestRows)
		f.run("dropped table", testDroppedTable)
		f.run("no CREATE permission", testNoCreatePermission)
		f.run("login", testLogin)
		f.run("hanging server", testHangingServer)
		f.run("locked table", testLockedTable)
		f.run("unusual defaults", testUnusualDefaults)
	})
}

// The store needs no session state, so it works through a pooler in transaction mode.
func TestPgBouncer(t *testing.T) {
	f := start(t, sqltest.PostgreSQL)
	testRace(f, f.server.StartPgBouncer().URL())
}

// Case, trailing spaces and SQL's special characters all count, in values and in the names of clusters.
func testExactComparisons(f fixture) {
	const value = `{"a":"it's \\ \" ? $1 % {table}"}`
	s := f.open()
	empty := f.read(s, "")
	f.swap(s, arbiter.Row{Server: "0"}, "on another server", false)
	row := f.replace(s, "", value)
	f.swap(s, empty, "inserted twice", false)
	for _, similar := range []string{strings.ToUpper(value), value + " "} {
		f.swap(s, arbiter.Row{Value: similar, Server: row.Server}, "similar", false)
	}
	f.swap(s, arbiter.Row{Value: value, Server: "0"}, "on another server", false)
	f.replace(s, value, strings.Repeat("x", 999))
	for _, cluster := range []string{"Cluster", "cluster ", "clüster", strings.Repeat("c", 300)} {
		f.replace(f.openURL(f.server.URL(), cluster), "", "own")
	}
}

// Of the hosts that have read the same row, exactly one replaces it. In the first round they also race to create the table.
func testRace(f fixture, url string) {
	var stores []*sqlwitness.Store
	for range 4 {
		stores = append(stores, f.openURL(url, "cluster"))
	}
	for round := range 50 {
		var read, done sync.WaitGroup
		var wins, winner atomic.Int64
		read.Add(len(stores))
		for i, s := range stores {
			done.Go(func() {
				row, readErr := s.Read(f.ctx)
				read.Done()
				read.Wait()
				swapped, err := s.Swap(f.ctx, row, fmt.Sprint(round, "/", i))
				if err := errors.Join(readErr, err); err != nil {
					f.Error(err)
				}
				if swapped {
					wins.Add(1)
					winner.Store(int64(i))
				}
			})
		}
		done.Wait()
		if wins.Load() != 1 {
			f.Fatalf("round %d has %d winners, want 1", round, wins.Load())
		}
		f.read(stores[0], fmt.Sprint(round, "/", winner.Load()))
		if round%10 == 9 {
			f.server.SQL("DELETE FROM lateral_witness;")
		}
	}
}

func testTestRows(f fixture) {
	writer, reader := f.open(), f.open()
	expect := func(err error, want string) {
		f.Helper()
		got, readErr := reader.ReadTestRow(f.ctx, "web1")
		if err := errors.Join(err, readErr); err != nil || got != want {
			f.Fatalf("the test row = %q, %v, want %q", got, err, want)
		}
	}
	expect(writer.DeleteTestRow(f.ctx, "web1"), "")
	expect(writer.WriteTestRow(f.ctx, "web1", "first"), "first")
	expect(writer.WriteTestRow(f.ctx, "web1", "second"), "second")
	f.read(reader, "")
	expect(writer.DeleteTestRow(f.ctx, "web1"), "")
}

func testDroppedTable(f fixture) {
	s := f.open()
	row := f.replace(s, "", "first")
	f.server.SQL("DROP TABLE lateral_witness;")
	f.swap(s, row, "second", false)
	f.replace(s, "", "third")
	f.server.SQL("UPDATE lateral_witness SET value = '';")
	f.replace(s, "", "fourth")
}

// The SQL in the error is all that an administrator has to run.
func testNoCreatePermission(f fixture) {
	f.server.SQL(f.pick(
		"CREATE TABLE orders (id int); CREATE USER 'guest'@'127.0.0.1' IDENTIFIED BY 'pw'; GRANT SELECT ON orders TO 'guest'@'127.0.0.1';",
		"CREATE USER guest PASSWORD 'pw'; REVOKE CREATE ON SCHEMA public FROM PUBLIC;"))
	s := f.openURL(strings.Replace(f.server.URL(), f.userInfo(), "guest:pw", 1), "cluster")
	message := f.readFails(s, "CREATE TABLE")
	f.server.SQL(message[strings.Index(message, "CREATE TABLE"):])
	f.replace(s, "", "first")
	if err := errors.Join(s.WriteTestRow(f.ctx, "web1", "x"), s.DeleteTestRow(f.ctx, "web1")); err != nil {
		f.Error(err)
	}
}

// userInfo returns the user and the password in the server's URL.
func (f fixture) userInfo() string {
	url := f.server.URL()
	return url[strings.Index(url, "//")+2 : strings.LastIndex(url, "@")]
}

func testLogin(f fixture) {
	withPassword := func(password string) *sqlwitness.Store {
		return f.openURL(strings.Replace(f.server.URL(), f.userInfo(), sqltest.User+":"+password, 1), "cluster")
	}
	f.Setenv("PGPASSWORD", sqltest.Password)
	f.Setenv("PGSERVICE", "none")
	f.read(withPassword(sqltest.Password), "") // not escaped
	if message := f.readFails(withPassword("s3cret-but-wrong"), sqltest.User); strings.Contains(message, "TLS") {
		f.Errorf("the error for a wrong password blames TLS: %s", message)
	}
	f.readFails(withPassword(""), sqltest.User)

	s := f.openURL(f.server.URL()+"?"+f.server.SocketOption(), "cluster")
	f.read(s, "")
	if route, err := s.Inspect(); route != (arbiter.Route{Local: true, RunsHere: true}) || err != nil {
		f.Errorf("Inspect for a Unix socket = %+v, %v, want a direct route to a local server", route, err)
	}
	s.Close()
	f.readFails(s, "closed")
}

// abandon makes a call whose context expires. The call must return while the server is still unable to answer.
func (f fixture) abandon(call func(context.Context) error) {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.ctx, 300*time.Millisecond)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- call(ctx) }()
	select {
	case err := <-result:
		if !errors.Is(err, context.DeadlineExceeded) {
			f.Fatalf("the call returned %v, want %v", err, context.DeadlineExceeded)
		}
	case <-time.After(lab.MaxWait):
		f.Fatal("the call has not returned after its context expired")
	}
}

// Calls return on an open connection as well as during a login, and the store recovers afterwards.
func testHangingServer(f fixture) {
	s := f.open()
	row := f.replace(s, "", "first")
	f.server.Pause()
	defer f.server.Resume()
	for range 2 {
		f.abandon(func(ctx context.Context) error { _, err := s.Read(ctx); return err })
	}
	f.server.Resume()
	f.swap(s, row, "second", true)
}

// Abandoned statements do not use up the server's connections while they wait for a lock.
func testLockedTable(f fixture) {
	sessions := f.pick("SELECT count(*) FROM information_schema.processlist WHERE user = 'app';", "SELECT count(*) FROM pg_stat_activity WHERE usename = 'app';")
	s := f.open()
	row := f.replace(s, "", "first")
	f.server.AwaitSQL(sessions, "1")
	unlock := f.server.LockTable("lateral_witness")
	defer unlock()
	for range 5 {
		f.abandon(func(ctx context.Context) error {
			_, err := s.Swap(ctx, arbiter.Row{Value: "other", Server: row.Server}, "abandoned")
			return err
		})
	}
	f.server.AwaitSQL(strings.Replace(sessions, "count(*)", "CASE WHEN count(*) <= 2 THEN 'few' END", 1), "few")
	unlock()
	f.replace(s, "first", "second")
}

// The server's defaults for new sessions change neither the results nor the server's identity.
func testUnusualDefaults(f fixture) {
	before := f.read(f.open(), "")
	f.server.SQL(f.pick(
		"SET GLOBAL autocommit = 0, GLOBAL sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES', GLOBAL time_zone = '+05:00'; SET GLOBAL TRANSACTION ISOLATION LEVEL SERIALIZABLE;",
		`ALTER USER app SET default_transaction_isolation = serializable; ALTER USER app SET standard_conforming_strings = off;
		ALTER USER app SET client_encoding = LATIN1; ALTER USER app SET timezone = 'Asia/Tokyo';`))
	f.swap(f.open(), before, `it's \`, true)
	if got := f.server.SQL("SELECT length(value) FROM lateral_witness; DELETE FROM lateral_witness; COMMIT;"); got != "6" {
		f.Errorf("another session sees a value of %q bytes, want 6", got)
	}
	testRace(f, f.server.URL())
}
