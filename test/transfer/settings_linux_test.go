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
			server := s.startSource(t, "--notify-keyspace-events", "KEA", "--lua-time-limit", "700")
			dial(t, server.Addr()).script("SET shop:1 cart; " + shopUser)
			hosts := startServices(t, 2, "")
			other := dial(t, hosts[1].addr)

			shown := hosts[0].run("import", server.Addr())
			shown.await("caught up", 1)
			shown.interrupt().expect(0)
			before, _, _ := strings.Cut(shown.String(), "move the applications")
			notes := []string{`maxmemory-policy is "noeviction"`, "notify-keyspace-events is", "busy-reply-threshold is", "user shop has a password", "--settings"}
			if strings.Count(before, "note: ") != len(notes) || slices.ContainsFunc(notes, func(n string) bool { return !strings.Contains(before, n) }) {
				t.Errorf("want the notes %q:\n%s", notes, shown)
			}
			if users := other.do("ACL", "USERS").Texts(); len(users) != 1 {
				t.Errorf("users after an import without --settings = %q, want only default", users)
			}

			hosts[0].run("import", server.Addr(), "--once", "--flush", "--settings").expect(0, "have been copied")
			other.script("AUTH shop secret; GET shop:1; PUBLISH news 1")
			for _, line := range []string{"GET other", "PUBLISH other 1", "FLUSHALL"} {
				if _, err := other.Do(strings.Fields(line)...); err == nil {
					t.Errorf("%s succeeded for user shop, want a permission error", line)
				}
			}
			again := hosts[1].run("import", server.Addr(), "--once", "--flush")
			again.expect(0)
			if strings.Contains(again.String(), "note: ") {
				t.Errorf("something still differs:\n%s", again)
			}
		})
	}
}

func TestSettingsThatCannotBeTakenOverChangeNothing(t *testing.T) {
	target := startService(t, "")
	for cause, flags := range map[string][]string{
		"does not show its settings": {"--rename-command", "CONFIG", ""},
		"does not show its users":    {"--rename-command", "ACL", ""},
	} {
		server := redis7.startSource(t, flags...)
		dial(t, server.Addr()).script("SET k v")
		target.run("import", server.Addr(), "--once", "--settings").expect(2, cause, "nothing was changed")
		dial(t, target.addr).until("DBSIZE", "0")
		target.run("import", server.Addr(), "--once").expect(0, cause)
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
	pod.run("restore", file, "--settings").expect(0, `maxmemory-policy is "allkeys-lfu"`, "the password here is kept", `"60" here; the value here is kept`)
	dial(t, pod.addr).script("AUTH shop secret; AUTH chart")
	pod.run("status").expect(0)
}
