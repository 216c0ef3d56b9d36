// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package sqlservers

import (
	"strconv"
	"strings"
	"testing"

	"lateral/internal/testutil/sqltest"
)

// Row.Server survives the restarts that lose nothing, and changes whenever the server may have lost a write.
func TestServerHistory(t *testing.T) {
	withEachServer(t, func(f fixture) {
		f.run("restarts", testRestarts)
		f.run("restored dump", testRestoredDump)
		switch f.server.Kind {
		case sqltest.PostgreSQL:
			f.run("synchronous_commit=off", testAsynchronousCommit)
			f.run("fsync=off", func(f fixture) { testUnsafeSetting(f, "fsync=off") })
			f.run("hidden timeline", testHiddenTimeline)
		default:
			for _, setting := range []string{"innodb-flush-log-at-trx-commit=2", "sync-binlog=0"} {
				f.run(setting, func(f fixture) { testUnsafeSetting(f, setting) })
			}
			f.run("MyISAM", testMyISAM)
		}
	})
}

func testRestarts(f fixture) {
	s := f.open()
	row := f.replace(s, "", "first")
	for i, end := range []func(){f.server.Stop, f.server.Crash} {
		value := strconv.Itoa(i)
		f.swap(s, row, value, true)
		end()
		f.readFails(s, "")
		f.server.Boot()
		got := f.read(s, value)
		if isNewBoot := got.Boot != row.Boot; got.Server != row.Server || isNewBoot != (f.server.Kind == sqltest.PostgreSQL) {
			f.Fatalf("the row after a restart = %+v, want the server of %+v, and another boot only in PostgreSQL", got, row)
		}
		row = got
	}
}

// awaitNextSecond waits until the server's clock shows another second. MySQL and MariaDB record times in seconds.
func (f fixture) awaitNextSecond() {
	if f.server.Kind != sqltest.PostgreSQL {
		f.server.AwaitSQL("SELECT UNIX_TIMESTAMP() > "+f.server.SQL("SELECT UNIX_TIMESTAMP();"), "1")
	}
}

func testRestoredDump(f fixture) {
	s := f.open()
	dumped := f.replace(s, "", "dumped")
	dump := f.server.Dump()
	f.replace(s, "dumped", "lost")
	f.awaitNextSecond()
	f.server.SQL(dump)
	f.expectNewHistory(s, dumped)
}

// restart restarts the server cleanly with other settings.
func (f fixture) restart(settings ...string) {
	f.awaitNextSecond()
	f.server.Stop()
	f.server.Settings = settings
	f.server.Boot()
}

// expectRestartIsNoticed checks that Row.Server is stable while the server runs, and changes with a restart.
func (f fixture) expectRestartIsNoticed(settings ...string) {
	before := f.replace(f.open(), "", "first")
	f.awaitNextSecond()
	if got := f.read(f.open(), "first"); got != before {
		f.Fatalf("the row on another connection = %+v, want %+v", got, before)
	}
	f.restart(settings...)
	f.expectNewHistory(f.open(), before)
}

// A server that acknowledges commits before they are durable may lose writes in any restart.
func testUnsafeSetting(f fixture, setting string) {
	f.restart(setting)
	f.expectRestartIsNoticed(setting)
	f.restart()
}

func testMyISAM(f fixture) {
	f.read(f.open(), "")
	f.server.SQL("ALTER TABLE lateral_witness ENGINE=MyISAM;")
	f.expectRestartIsNoticed()
}

// Where the user cannot see the timeline, any restart may have been a failover.
func testHiddenTimeline(f fixture) {
	f.server.SQL("REVOKE EXECUTE ON FUNCTION pg_current_wal_lsn FROM PUBLIC;")
	f.expectRestartIsNoticed()
}

// Inserts and updates survive a crash even if the server commits asynchronously by default.
func testAsynchronousCommit(f fixture) {
	f.read(f.open(), "")
	f.restart("synchronous_commit=off", "wal_writer_delay=10s")
	for _, change := range [][2]string{{"", "inserted"}, {"inserted", "updated"}} {
		f.replace(f.open(), change[0], change[1])
		f.server.Crash()
		f.server.Boot()
		f.read(f.open(), change[1])
	}
}

// A replica is refused while it is read-only, and is not mistaken for the old primary after its promotion.
func TestPromotedReplica(t *testing.T) {
	withEachServer(t, func(f fixture) {
		onPrimary := f.open()
		replicated := f.replace(onPrimary, "", "replicated")
		replica := f.server.StartReplica()
		replica.AwaitSQL("SELECT value FROM lateral_witness;", "replicated")
		onReplica := f.openURL(replica.URL(), "cluster")
		f.readFails(onReplica, "read-only")
		if swapped, err := onReplica.Swap(f.ctx, replicated, "on the replica"); swapped || err == nil || !strings.Contains(err.Error(), "read-only") {
			f.Fatalf("Swap on the replica = %t, %v, want an error that says read-only", swapped, err)
		}

		replica.Stop()
		f.replace(onPrimary, "replicated", "lost")
		f.server.Crash()
		replica.Boot()
		replica.Promote()
		f.expectNewHistory(onReplica, replicated)
	})
}

// A standby that becomes writable by a restart has the old primary's identity, but a token from there cannot be won.
func TestRestartedStandby(t *testing.T) {
	f := start(t, sqltest.PostgreSQL)
	replicated := f.replace(f.open(), "", "replicated")
	standby := f.server.StartReplica()
	standby.AwaitSQL("SELECT value FROM lateral_witness;", "replicated")
	standby.RestartAsPrimary()
	onStandby := f.openURL(standby.URL(), "cluster")
	if row := f.read(onStandby, "replicated"); row.Boot == replicated.Boot {
		t.Fatalf("Row.Boot on the former standby is still %q, want another", row.Boot)
	}
	f.swap(onStandby, replicated, "stale", false)
	f.replace(onStandby, "replicated", "fresh")
}

// A server that logs statements is refused, and its replica keeps running when the format changes. That holds even
// if the replica lacks the row, as after release 5c49f551 has used such a server.
func TestStatementBasedLogging(t *testing.T) {
	for _, kind := range []sqltest.Kind{sqltest.MariaDB, sqltest.MySQL} {
		t.Run(string(kind), func(t *testing.T) {
			f := start(t, kind)
			connected := f.open()
			empty := f.read(connected, "")
			replica := f.server.StartReplica()
			f.server.SQL("SET sql_log_bin = 0; INSERT INTO lateral_witness VALUES ('cluster', 'not replicated');")
			f.server.SQL("SET GLOBAL binlog_format = 'STATEMENT';")
			f.readFails(connected, "binlog_format")
			f.readFails(f.open(), "binlog_format")
			f.swap(f.open(), empty, "logged as a statement", false)

			old := ""
			for _, format := range []string{"MIXED", "ROW"} {
				f.server.SQL("SET GLOBAL binlog_format = '" + format + "';")
				f.replace(f.open(), old, format)
				replica.AwaitSQL("SELECT value FROM lateral_witness;", format)
				old = format
			}
		})
	}
}
