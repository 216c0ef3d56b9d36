// SPDX-License-Identifier: Apache-2.0

//go:build ci

package transfer

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const shopUser = "ACL SETUSER shop on >secret ~shop:* resetchannels &news +@all -@dangerous"

func TestSettingsOfAServerAreShownAndTakenOver(t *testing.T) {
	for _, s := range servers {
		t.Run(s.name, func(t *testing.T) {
			server := s.startSource(t, "--notify-keyspace-events", "KEA", "--lua-time-limit", "700", "--maxmemory-policy", "volatile-lru")
			dial(t, server.Addr()).script("SET shop:1 cart; " + shopUser)
			hosts := startServices(t, 2, "")

			shown := hosts[0].run("import", server.Addr(), "--once")
			shown.expect(0)
			other, before := dial(t, hosts[1].addr), shown.String()
			notes := []string{"maxmemory-policy", "notify-keyspace-events", "busy-reply-threshold", "shop", "--settings"}
			if strings.Count(before, "note: ") != len(notes) || slices.ContainsFunc(notes, func(n string) bool { return !strings.Contains(before, n) }) {
				t.Errorf("want the notes %q:\n%s", notes, shown)
			}
			if users := other.do("ACL", "USERS").Texts(); len(users) != 1 {
				t.Errorf("users after an import without --settings = %q, want only default", users)
			}

			hosts[0].run("import", server.Addr(), "--once", "--flush", "--yes", "--settings").expect(0)
			other.script("AUTH shop secret; GET shop:1; PUBLISH news 1")
			for _, line := range []string{"GET other", "PUBLISH other 1", "FLUSHALL"} {
				if _, err := other.Do(strings.Fields(line)...); err == nil {
					t.Errorf("%s succeeded for user shop, want a permission error", line)
				}
			}
			again := hosts[1].run("import", server.Addr(), "--once", "--flush", "--yes")
			again.expect(0)
			if strings.Contains(again.String(), "note: ") {
				t.Errorf("something still differs:\n%s", again)
			}
		})
	}
}

func TestSettingsThatCannotBeTakenOverChangeNothing(t *testing.T) {
	target := startService(t, "")
	for _, hidden := range []string{"CONFIG", "ACL"} {
		server := redis7.startSource(t, "--rename-command", hidden, "")
		dial(t, server.Addr()).script("SET k v")
		target.run("import", server.Addr(), "--once", "--settings").expect(2, hidden)
		dial(t, target.addr).until("DBSIZE", "0")
		target.run("import", server.Addr(), "--once").expect(0, hidden)
		dial(t, target.addr).script("DEL k")
	}
}

func TestBackupWithSettingsLoadsInEveryServer(t *testing.T) {
	old := startService(t, "", "--maxmemory-policy", "allkeys-lfu")
	dial(t, old.addr).script("SET shop:1 cart; " + shopUser + "; CONFIG SET requirepass main")
	file := filepath.Join(t.TempDir(), "dump.rdb")
	old.run("backup", file).expect(0)
	for _, s := range servers {
		t.Run(s.name, func(t *testing.T) { s.load(t, file).until("GET shop:1", "cart") })
	}

	// A restore must keep settings given as flags, such as the password that the Helm chart sets.
	pod := startService(t, "", "--requirepass", "chart", "--timeout", "60")
	pod.run("restore", file, "--settings", "--yes").expect(0, `"allkeys-lfu"`, `"60"`)
	c := dial(t, pod.addr)
	c.script("AUTH shop secret; AUTH chart")
	for name, want := range map[string]string{"maxmemory-policy": "allkeys-lfu", "timeout": "60"} {
		if got := c.do("CONFIG", "GET", name).Items[1].Text; got != want {
			t.Errorf("%s after the restore = %q, want %q", name, got, want)
		}
	}
	pod.run("status").expect(0)
}
