// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"lateral/internal/redis/command"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/respconn"
	"lateral/internal/testutil/resptest"
)

// notCompared are the commands, or subcommands, that the comparison with a real redis-server
// leaves out, with the reason.
var notCompared = []struct{ name, why string }{
	{"SAVE", "test/transfer has it with real servers"},
	{"BGSAVE", "its reply depends on the time; see TestSave"},
	{"BGREWRITEAOF", "in Redis, its reply depends on the time"},
	{"CLIENT CAPA", "it is Valkey's"},
	{"LATERAL.CHECK", "it is not Redis's"},
	{"LASTSAVE", "its reply depends on the time; see TestSave"},
	{"SYNC", "test/transfer has it with real servers"},
	{"REPLCONF", "test/transfer has it with real servers"},
	{"MIGRATE", "test/transfer has it with real servers"},
	{"FAILOVER", "it needs several hosts; see TestFailoverOnRequest"},
	{"LATERAL.ARCHIVE", "it is not Redis's"},
	{"LATERAL.BACKUP", "it is not Redis's"},
	{"LATERAL.CONFIG", "it is not Redis's"},
	{"CONFIG REWRITE", "there is no file to write"},
	{"LATERAL.IMPORT", "it is not Redis's"},
	{"LATERAL.LAYOUT", "it is not Redis's"},
	{"LATERAL.GUARD", "it is not Redis's"},
	{"LATERAL.TIER", "it is not Redis's"},
}

// requests returns the request templates of the differential tests, split into arguments.
func requests(t *testing.T) (out [][]string) {
	for _, shape := range append(slices.Clone(shapes), messageShapes...) {
		out = append(out, strings.Fields(shape))
	}
	for _, shapes := range typeShapes {
		for _, shape := range splitShapes(shapes) {
			out = append(out, strings.Fields(shape))
		}
	}
	for _, shape := range splitShapes(fieldShapes) {
		out = append(out, strings.Fields(shape))
	}
	for _, p := range pipelines {
		for line := range strings.SplitSeq(p, "|") {
			out = append(out, strings.Fields(line))
		}
	}
	for _, scene := range scenes {
		for line := range strings.FieldsFuncSeq(scene.lines, func(r rune) bool { return r == '|' || r == '\n' }) {
			out = append(out, strings.Fields(line)[1:])
		}
	}
	for _, step := range scenarioSteps(t) {
		if step.AsRedis {
			out = append(out, strings.Fields(step.Request))
		}
	}
	return out
}

func scenarioSteps(t *testing.T) []resptest.Step {
	return slices.Concat(resptest.ReadScenarios(t, "../command/testdata/*.txt")...)
}

// unknownToRedis returns the commands that occur in the scenario files, but are compared with a real Redis neither
// there nor in the tests of hash field TTLs.
func unknownToRedis(t *testing.T) (names []string) {
	asRedis := map[string]bool{}
	for _, step := range scenarioSteps(t) {
		name := strings.Fields(step.Request)[0]
		asRedis[name] = asRedis[name] || step.AsRedis
	}
	for _, shape := range splitShapes(fieldShapes) { // compared with Redis 8
		asRedis[strings.Fields(shape)[0]] = true
	}
	for _, name := range slices.Sorted(maps.Keys(asRedis)) {
		if !asRedis[name] {
			names = append(names, name)
		}
	}
	return names
}

// names returns the names that the differential tests must cover for a command: the command itself, or each of its
// subcommands.
func names(row *command.Command) (out []string) {
	switch row.Name {
	case "CLIENT", "COMMAND", "CONFIG", "PUBSUB", "SCRIPT":
		subs, _, _ := strings.Cut(strings.TrimPrefix(row.Usage, "["), " ")
		for sub := range strings.SplitSeq(subs, "|") {
			out = append(out, row.Name+" "+sub)
		}
		return out
	}
	return []string{row.Name}
}

// Every supported command is covered by a differential test against Redis, or has a recorded reason for its
// exemption.
func TestEveryCommandIsCompared(t *testing.T) {
	compared := map[string]bool{}
	for _, words := range requests(t) {
		compared[words[0]] = true
		if len(words) > 1 {
			compared[words[0]+" "+strings.ToUpper(words[1])] = true
		}
	}
	left := map[string]string{}
	for _, n := range notCompared {
		left[n.name] = n.why
	}
	for _, name := range unknownToRedis(t) {
		left[name] = "no step of its scenarios has ->"
	}
	for _, row := range resp.Rows() {
		for _, name := range names(row) {
			switch why, isLeft := left[name]; {
			case compared[name] && isLeft:
				t.Errorf("%s is compared with Redis, though notCompared says why not: %s", name, why)
			case !compared[name] && !isLeft:
				t.Errorf("%s is not compared with Redis: add it to shapes or scenes, or to notCompared with the reason", name)
			}
			delete(left, name)
		}
	}
	for name := range left {
		t.Errorf("notCompared lists %s, which is not in the command table", name)
	}
}

// COMMAND INFO reports the same arity, key positions and flags as Redis, because clients and proxies route
// requests by them.
func TestTableAsRedis(t *testing.T) {
	c := respconn.Dial(t, redis(t))
	ours := respconn.Dial(t, newSite(t, 1).socks[0])
	for _, row := range resp.Rows() {
		ask := []string{"COMMAND", "INFO", row.Name}
		if c.Do(ask...) == "[nil]" {
			continue // the command is specific to Lateral, or newer than Redis 7.4
		}
		asked := []string{row.Name}
		for _, sub := range row.Subcommands() {
			asked = append(asked, row.Name+"|"+sub)
		}
		for _, name := range asked {
			theirs, got := c.Do("COMMAND", "INFO", name), ours.Do("COMMAND", "INFO", name)
			if theirs != "[nil]" && outline(theirs) != outline(got) {
				t.Errorf("%s: Redis %s, lateral %s", name, outline(theirs), outline(got))
			}
		}
	}
}

// outline returns the name, arity and keys of the first command in an answer of COMMAND INFO, and the flags
// on which clients and proxies act.
func outline(answer string) string {
	_, flags, _ := strings.Cut(answer[2:], "[")
	flags, _, _ = strings.Cut(flags, "]")
	kept := slices.DeleteFunc(strings.Fields(flags), func(flag string) bool {
		return !slices.Contains(strings.Fields("readonly write admin pubsub blocking fast movablekeys"), flag)
	})
	return fmt.Sprint(strings.SplitN(keySpecs(answer), ";", 3)[1], kept)
}

// The Redis reference page lists exactly the differences from Redis that are declared in intended.
func TestDifferencesInDocs(t *testing.T) {
	var b strings.Builder
	for _, d := range intended {
		fmt.Fprintf(&b, "- %s%s.\n", strings.ToUpper(d.what[:1]), d.what[1:])
	}
	resp.InDocs(t, "differences", b.String())
}
