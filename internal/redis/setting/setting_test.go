// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"lateral/internal/base/cache"
)

var update = flag.Bool("update", false, "write the manual's table of settings")

func TestManualListsEachSetting(t *testing.T) {
	const path = "../../../docs/reference/settings.md"
	names := map[Scope][]string{}
	for _, s := range All() {
		names[s.Scope] = append(names[s.Scope], "`"+s.Name+"`")
	}
	rows := ""
	for scope, text := range []string{Cluster: "The cluster keeps them.", Host: "`CONFIG SET` changes one host until it restarts.", Start: "A host reads them at its start."} {
		rows += fmt.Sprintf("| %s | %s |\n", text, strings.Join(names[Scope(scope)], ", "))
	}
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if *update {
		page = regexp.MustCompile(`\| The cluster keeps.*\n.*\n.*\n`).ReplaceAllLiteral(page, []byte(rows))
		err = os.WriteFile(path, page, 0o666)
	}
	if err != nil || !strings.Contains(string(page), rows) {
		t.Errorf("%s differs from the table (%v): make generate", path, err)
	}
}

// Each value that CONFIG GET shows parses back to the same value.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{"", "KEA", "Exgn", "m", "+07", "1GB", "770", "ALWAYS", "1d,keep=3", "allkeys-LRU", "pubsub 1mb 0 0"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, s := range table {
			value, err := s.Parse(text, s.initial)
			if err != nil {
				continue
			}
			if again, err := s.Parse(value.Text, Value{}); err != nil || again != value {
				t.Errorf("%s %q parsed as %v, but as %v, %v after a round trip", s.Name, text, value, again, err)
			}
		}
		chosen, err := Classes(text)
		if again, _ := Classes(formatClasses(chosen)); err == nil && again != chosen {
			t.Errorf("the classes %q are reported as %q", text, formatClasses(chosen))
		}
	})
}

func TestOverridden(t *testing.T) {
	const none = "(none)"
	for _, c := range []struct {
		name, own, where, chosen string
		want                     bool
	}{
		{"timeout", "7", "redis.conf:1", "9", true},
		{"timeout", "7", "--timeout", "07", false},
		{"timeout", "7", "--timeout", none, false},
		{"timeout", "0", "--timeout", "9", true},
		{"timeout", "0", "redis.conf:1", "9", false},
		{"maxclients", "7", "--maxclients", "9", false},
		{"notify-keyspace-events", "xE", "--notify-keyspace-events", "Egx", false},
		{"notify-keyspace-events", "xE", "--notify-keyspace-events", "Eg", true},
		{"maxmemory-policy", "allkeys-lru", "--maxmemory-policy", none, true},
		{"maxmemory-policy-db3", "allkeys-lru", "redis.conf:1", "allkeys-lru", false},
	} {
		chosen := map[string]cache.Setting{}
		if c.chosen != none {
			chosen[c.name] = cache.Setting{Value: c.chosen}
		}
		if got := Overridden(map[string]cache.Setting{c.name: {Value: c.own, Where: c.where}}, chosen); (len(got) > 0) != c.want {
			t.Errorf("Overridden(%+v) = %v, want overridden = %v", c, got, c.want)
		}
	}
}
