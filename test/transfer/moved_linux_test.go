// SPDX-License-Identifier: Apache-2.0

//go:build ci

package transfer

import (
	"path/filepath"
	"strings"
	"testing"
)

// settle waits until the target has applied every earlier write of the source.
func (f *followed) settle() {
	f.target.until("GET settled", f.source.do("INCR", "settled").Text)
}

func (f *followed) expectReplies(replies map[string]string) {
	f.t.Helper()
	f.settle()
	for line, want := range replies {
		if got := f.target.do(strings.Fields(line)...).Text; got != want {
			f.t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}

// merge starts an import with --merge, during which Lateral serves its own keys.
func merge(t *testing.T, s server, config string, args ...string) *followed {
	f := prepareImport(t, s.startSource(t, args...), startService(t, config)).start("--merge").awaitFollowing()
	f.target = dial(t, f.node.addr)
	return f
}

// A key that was renewed on the target survives its expiry on the source. Active expiry is off, so that the test
// controls the order of events.
func TestExpiryOfTheSourceSparesRenewedKeys(t *testing.T) {
	for _, s := range servers {
		t.Run(s.name, func(t *testing.T) {
			f := merge(t, s, mixed)
			f.source.script("DEBUG SET-ACTIVE-EXPIRE 0; SET renewed 1 PX 300; SET x:renewed 1 PX 300; PSETEX kept 300 1; SET over 1 PX 300; SET logout 1 EX 1000")
			f.settle()
			f.target.script("SET renewed 2 EX 1000; SET x:renewed 2 EX 1000; SET kept 2; EXPIRE logout 2000")
			f.source.until("EXISTS renewed x:renewed kept over", "0")
			f.source.script("DEL logout")
			f.expectReplies(map[string]string{"EXISTS renewed kept logout": "3", "GET x:renewed": "2", "EXISTS over": "0"})
			if s.fieldTTLs {
				f.source.script("MULTI; HSET h a 1 b 1 c 1; HPEXPIRE h 1000 FIELDS 2 a b; HSET last a 1; HPEXPIRE last 1000 FIELDS 1 a; EXEC")
				f.settle()
				f.target.script("HSETEX h EX 1000 FIELDS 1 a 2; HSET last a 2")
				f.source.script("DEBUG SET-ACTIVE-EXPIRE 1")
				f.source.until("EXISTS last", "0")
				f.source.until("HLEN h", "1")
				f.expectReplies(map[string]string{"HGET h a": "2", "HLEN h": "2", "HGET last a": "2"})
			}
			f.finish().expect(0)
		})
	}
}

func TestEvictionOfTheSourceSparesChangedKeys(t *testing.T) {
	f := merge(t, redis7, mixed, "--maxmemory-policy", "allkeys-random")
	f.source.script("SET renewed 1 EX 1000; SET changed 1; SET x:changed 1; HSET both a 1; SADD set a; SADD set b; SET x:plain 1")
	f.settle()
	f.target.script("EXPIRE renewed 2000; INCR changed; INCR x:changed; HSET both b 1")
	f.source.script("HSET both c 1")
	f.settle()
	f.source.script("CONFIG SET maxmemory 1")
	f.source.until("DBSIZE", "0")
	f.source.script("CONFIG SET maxmemory 0")
	f.expectReplies(map[string]string{"EXISTS renewed changed both": "3", "GET x:changed": "2", "EXISTS first set": "0", "EXISTS x:plain": "0"})
	f.finish().expect(0)
}

func TestMergeNeverOverwritesAClientsWrite(t *testing.T) {
	f := prepareImport(t, redis7.startSource(t, "--repl-diskless-sync-delay", "1000"), startService(t, mixed))
	f.source.script("MSET old source early source; SET counter 0")
	f.target.script("SET old lateral")
	f.start("--merge", "--yes")
	// The source delays its snapshot, so these writes precede the load.
	f.server.Until("the import has asked for a snapshot", func() bool { return strings.Contains(f.server.CLI("INFO"), "wait_bgsave") })
	f.target.script("MSET early lateral unknown lateral")
	f.source.script("CONFIG SET repl-diskless-sync-delay 0")
	f.awaitFollowing()
	f.target.script("SET late lateral; SET x:late lateral")
	f.source.script("SET early again; DEL unknown; MSET late source other source; SET x:late source; INCR counter; INCR counter")
	f.target.until("GET other", "source")
	f.expectReplies(map[string]string{"GET old": "source", "GET counter": "2",
		"GET early": "lateral", "GET unknown": "lateral", "GET late": "lateral", "GET x:late": "lateral"})
	if got := f.finish().result().Skipped; got != 4 {
		t.Errorf("skipped keys = %d, want 4", got)
	}
}

func TestMergeClearsNothing(t *testing.T) {
	for _, event := range []string{"FLUSHALL", "FLUSHDB", "SWAPDB 0 1"} {
		t.Run(event, func(t *testing.T) {
			f := merge(t, redis7, "")
			f.target.script("SET moved 1")
			f.source.script("MULTI; " + event + "; SET after 1; EXEC")
			f.expect(2, strings.Fields(event)[0], "--flush", "--merge")
			f.target.until("EXISTS first moved", "2")
			f.source.script("SET unlocked 1")
		})
	}
}

// A merge ends with a locked source. Repeating it would bring back old values, and so needs consent.
func TestMergeLocksTheSource(t *testing.T) {
	f := merge(t, redis7, "")
	f.source.script("SET last 1")
	f.finish().expect(0)
	expectLocked(t, f.source)
	f.target.script("INCR last")
	again := f.node.run("import", f.server.Addr(), "--merge")
	again.expect(1, "--yes")
	if strings.Contains(again.String(), "note: min-replicas-to-write") {
		t.Errorf("the second merge suggests the lock as a setting for Lateral:\n%s", again)
	}
	f.target.until("GET last", "2")
}

// The writes of a followed server are renumbered, and so is a key that has to be copied again, because it was
// written together with a key that a client has changed in Lateral.
func TestFollowedWritesAreRenumbered(t *testing.T) {
	f := prepareImport(t, redis7.startSource(t), startService(t, ""))
	f.target.script("SET name first; SELECT 5; SET name first; SELECT 1")
	f.start("--map-db", "0:1", "--map-db", "3:4").awaitFollowing()
	f.target.script("SET list text")
	f.source.script("SET moved 1; MOVE moved 3; SET name changed; COPY name copied DB 3; MSET list item name repaired")
	f.target.until("GET name", "repaired")
	f.target.until("GET list", "text")
	f.target.script("SELECT 4")
	f.target.until("EXISTS moved copied", "2")

	// The import stops when the server starts to use a database that has other keys.
	f.source.script("SELECT 5; SET name second")
	f.expect(2, "that database has other keys here")
	for _, database := range []string{"0", "5"} {
		f.target.do("SELECT", database)
		f.target.until("GET name", "first")
	}
}

func TestAppendOnlyFilesAreRefusedByName(t *testing.T) {
	node := startService(t, "")
	own := dial(t, node.addr)
	own.script("SET own 1")
	for _, s := range servers {
		for _, preamble := range []string{"yes", "no"} {
			t.Run(s.name+" "+preamble, func(t *testing.T) {
				source := s.startSource(t, "--aof-use-rdb-preamble", preamble, "--appendfsync", "always")
				c := dial(t, source.Addr())
				c.script("SET old 1; CONFIG SET appendonly yes")
				source.Until("it has the file", func() bool { return c.do("INFO").Field("aof_rewrite_in_progress") == "0" })
				c.script("SET new 1")
				top, _ := filepath.Glob(filepath.Join(source.Dir, "appendonly*"))
				parts, _ := filepath.Glob(filepath.Join(source.Dir, "appendonlydir", "*"))
				for _, path := range append(parts, top[0], source.Dir) {
					start(t, "import", path, "--flush", "--yes", "--runtime-dir", node.dir).expect(2, "--appendonly yes")
				}
			})
		}
	}
	own.until("GET own", "1")
}
