// SPDX-License-Identifier: Apache-2.0

package link

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
	"lateral/internal/testutil/lab"
)

// A changeFeeder records scripted changes in a keyTable, on a simulated clock.
type changeFeeder struct {
	t *testing.T
	keyTable
	now time.Time
}

func newChangeFeeder(t *testing.T) *changeFeeder { return &changeFeeder{t: t, now: time.Unix(1e9, 0)} }

// say records one change per argument. "2 +30 k=v" means that node 2 sets k to v, 30 ms after the
// previous change. "k=" removes a key, "a:" a prefix, "g/" a group, and "*" everything.
func (x *changeFeeder) say(words ...string) {
	x.t.Helper()
	for _, text := range words {
		var node int64
		var ms int
		var what string
		if _, err := fmt.Sscanf(text, "%d +%d %s", &node, &ms, &what); err != nil {
			x.t.Fatalf("parsing the change %q: %v", text, err)
		}
		x.now = x.now.Add(time.Duration(ms) * time.Millisecond)
		w := nodeChange{scope: scopeKey, source: node, at: x.now}
		key, value, put := strings.Cut(what, "=")
		switch {
		case what == "*":
			w.scope, key = scopeAll, ""
		case strings.HasSuffix(what, ":"):
			w.scope = scopePrefix
		case strings.HasSuffix(what, "/"):
			w.scope, key = scopeGroup, strings.TrimSuffix(what, "/")
		case put && value != "":
			w.hash = valueHash(cache.Value{Bytes: value})
		}
		x.note("r", key, w)
	}
}

// want checks the write conflicts that are listed at x.now plus after. Each is "crossed KEY" for
// nearly simultaneous writes, or "in-turn KEY" for consecutive ones.
func (x *changeFeeder) want(after time.Duration, want ...string) {
	x.t.Helper()
	var got []string
	list, crossed, turns := x.list(x.now.Add(after), "", requesterText)
	for _, d := range list {
		got = append(got, d.Kind+" "+d.Key)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) || crossed+turns != len(want) {
		x.t.Errorf("disputes = %v (%d crossed, %d in turn), want %v", got, crossed, turns, want)
	}
	var sum cache.Observed
	x.count(x.now.Add(after), &sum, requesterText)
	if n := min(crossed, cache.MaxLatest); len(sum.Latest) != n || n > 0 && !reflect.DeepEqual(sum.Latest, list[:n]) {
		x.t.Errorf("Latest = %+v, want the first crossed disputes of %+v", sum.Latest, list)
	}
	if sum.Crossed != crossed || sum.InTurn != turns {
		x.t.Errorf("counted %+v, listed %d and %d", sum, crossed, turns)
	}
}

const settled = settleTime

// Conflicting changes of a key by different nodes are "crossed" if nearly simultaneous, and
// "in-turn" otherwise. A later removal clears the dispute.
func TestDisputes(t *testing.T) {
	for name, c := range map[string]struct{ say, want string }{
		"two at once":               {"1 +0 k=a,2 +5 k=b", "crossed k"},
		"the same value":            {"1 +0 k=a,2 +5 k=a", ""},
		"the window's edge":         {"1 +0 k=a,2 +200 k=b", "crossed k"},
		"one after the other":       {"1 +0 k=a,2 +201 k=b", "in-turn k"},
		"one node alone":            {"1 +0 k=a,1 +1 k=b", ""},
		"a put and a removal":       {"1 +0 k=a,2 +5 k=", "crossed k"},
		"a removal and a put":       {"1 +0 k=,2 +5 k=b", "crossed k"},
		"removed long after":        {"1 +0 k=a,2 +500 k=", ""},
		"put again by a third":      {"1 +0 k=a,2 +5 k=b,3 +900 k=c", "in-turn k"},
		"put again by one of them":  {"1 +0 k=a,2 +5 k=b,2 +900 k=b", "in-turn k"},
		"both removals":             {"1 +0 k=,2 +5 k=", ""},
		"another key":               {"1 +0 k=a,2 +5 l=b", ""},
		"a clear at the same time":  {"1 +0 k=a,2 +5 *", "crossed k"},
		"a put behind a clear":      {"2 +0 *,1 +5 k=a", "crossed k"},
		"its own clear":             {"1 +0 k=a,1 +5 *", ""},
		"cleared long after":        {"1 +0 k=a,2 +5 k=b,3 +900 *", ""},
		"a prefix":                  {"1 +0 a:k=a,2 +5 a:", "crossed a:k"},
		"another prefix":            {"1 +0 a:k=a,2 +5 b:", ""},
		"the prefix long after":     {"1 +0 a:k=a,2 +5 a:k=b,3 +900 a:", ""},
		"three, the last two alike": {"1 +0 k=a,2 +50 k=b,3 +50 k=b", "crossed k"},
		"order of kinds":            {"1 +0 x=a,2 +500 x=b,1 +500 k=a,2 +5 k=b", "crossed k in-turn x"},
	} {
		t.Run(name, func(t *testing.T) {
			x := newChangeFeeder(t)
			x.say(strings.Split(c.say, ",")...)
			var want []string
			for f := strings.Fields(c.want); len(f) > 1; f = f[2:] {
				want = append(want, f[0]+" "+f[1])
			}
			x.want(settled, want...)
		})
	}
}

// Concurrent writes are reported as a conflict only if a Java node made one of them. Lateral nodes
// resolve their own conflicts by version.
func TestLateralNodes(t *testing.T) {
	x := newChangeFeeder(t)
	x.say("8589934592 +0 k=a", "8589934593 +5 k=b", "1 +5000 l=a", "8589934593 +5 l=b")
	x.want(settled, "crossed l")
	x.say("8589934592 +900 k=c")
	x.want(settled, "crossed l")
}

// A write conflict is not listed until settleTime has passed. Another write within that time can
// downgrade it from "crossed" (simultaneous) to "in-turn" (consecutive).
func TestSettles(t *testing.T) {
	x := newChangeFeeder(t)
	x.say("1 +0 k=a", "2 +5 k=b")
	x.want(settled - time.Millisecond)
	var sum cache.Observed
	if x.count(x.now, &sum, requesterText); sum.Unsettled != 1 || sum.Keys != 1 {
		t.Errorf("summary = %+v, want 1 key, unsettled", sum)
	}
	x.say("1 +1000 k=c")
	x.want(settled, "in-turn k")
}

// The removal of a group conflicts only with concurrent puts in that group.
func TestGroups(t *testing.T) {
	x := newChangeFeeder(t)
	key := cache.GroupKey("g", "n")
	x.note("r", key, nodeChange{scope: scopeKey, source: 1, at: x.now, hash: 7})
	x.note("r", "n", nodeChange{scope: scopeKey, source: 1, at: x.now, hash: 7})
	x.say("2 +5 g/")
	list, _, _ := x.list(x.now.Add(settled), "", requesterText)
	if len(list) != 1 || list[0].String() != "g/n" || list[0].Said[0].Value != "" || list[0].Said[1].Value == "" || list[0].Gap != 5*time.Millisecond {
		t.Errorf("disputes = %+v, want only g/n, with a removal and a put 5ms apart", list)
	}
	if list, _, _ = x.list(x.now.Add(settled), "other", requesterText); len(list) != 0 {
		t.Error("regions are mixed up")
	}
}

// A write conflict is no longer listed once the key has expired on all nodes.
func TestDisputesExpire(t *testing.T) {
	x := newChangeFeeder(t)
	for node := range int64(2) {
		x.note("r", "k", nodeChange{scope: scopeKey, source: node, at: x.now, hash: uint64(node + 1), ttl: time.Minute})
	}
	x.want(time.Minute-1, "crossed k")
	x.want(time.Minute)
}

// The table that detects write conflicts stays within its limits. Keys without a conflict do not
// displace a key that had simultaneous writes.
func TestKeyLimits(t *testing.T) {
	lab.Slow(t)
	x := newChangeFeeder(t)
	x.say("1 +0 k=a", "2 +5 k=b")
	for i := range maxUncrossed + 10 {
		x.note("r", fmt.Sprint("calm", i), nodeChange{scope: scopeKey, source: 1, at: x.now, hash: 1})
	}
	if x.uncrossed.Len() != maxUncrossed || len(x.byKey) != maxUncrossed+1 || x.forgotten != 10 {
		t.Errorf("%d uncrossed keys, %d in total, %d forgotten; want maxUncrossed, one more, and 10", x.uncrossed.Len(), len(x.byKey), x.forgotten)
	}
	x.want(settled, "crossed k")
	for node := range int64(2) {
		for i := range maxCrossed + 10 {
			x.note("r", fmt.Sprint("crossed", i), nodeChange{scope: scopeKey, source: node, at: x.now, hash: uint64(node + 1)})
		}
	}
	if x.crossed.Len() != maxCrossed {
		t.Errorf("%d keys are crossed, want maxCrossed", x.crossed.Len())
	}
	long := strings.Repeat("x", cache.MaxKey-8)
	for i := range 2 * maxKeyBytes / cache.MaxKey {
		x.note("r", fmt.Sprint(long, i), nodeChange{scope: scopeKey, source: 1, at: x.now, hash: 1})
	}
	bytes := 0
	for id := range x.byKey {
		bytes += len(id.region) + len(id.key)
	}
	if bytes != x.bytes || bytes > maxKeyBytes || len(x.byKey) != x.uncrossed.Len()+x.crossed.Len() {
		t.Errorf("%d bytes, counted as %d; %d keys; want consistent counts within maxKeyBytes", bytes, x.bytes, len(x.byKey))
	}
	for i := range int64(maxNodesPerKey + 5) {
		x.note("r", "many nodes", nodeChange{scope: scopeKey, source: i, at: x.now, hash: uint64(i + 1)})
	}
	if e := x.byKey[keyID{"r", "many nodes"}].Value.(*keyHistory); len(e.changes) != maxNodesPerKey || e.changes[maxNodesPerKey-1].source != maxNodesPerKey+4 {
		t.Errorf("%d nodes are remembered, want the latest maxNodesPerKey", len(e.changes))
	}
	for i := range maxRangeRegions + 10 {
		x.note(fmt.Sprint("r", i), "", nodeChange{scope: scopeAll, source: 1, at: x.now})
	}
	for range maxRangeRemovals + 3 {
		x.note("last", "", nodeChange{scope: scopeAll, source: 1, at: x.now})
	}
	if len(x.rangeRemovals) > maxRangeRegions || len(x.rangeRemovals["last"]) != maxRangeRemovals {
		t.Errorf("range removals: %d regions, %d in one region; want both capped at their limits", len(x.rangeRemovals), len(x.rangeRemovals["last"]))
	}
}

// valueHash ignores the order of sets and maps, but distinguishes values that differ in type,
// content or list order.
func TestValueHash(t *testing.T) {
	hash := func(p any) uint64 {
		v, err := jcs.Make(p)
		if err != nil {
			t.Fatal(err)
		}
		return valueHash(v)
	}
	same := []any{setOf("a", "b"), setOf("b", "a"), mapOf("k", "1", "l", "2"), mapOf("l", "2", "k", "1")}
	if hash(same[0]) != hash(same[1]) || hash(same[2]) != hash(same[3]) {
		t.Error("the hash of a set or map depends on its order")
	}
	met := map[uint64]any{}
	for _, p := range []any{"a", "", []byte("a"), int32(1), int64(1), true, "1", []any{"a", "b"}, []any{"b", "a"}, []any{"ab"}, []any{[]any{"a"}, "b"},
		setOf("a", "b"), setOf("ab"), mapOf("k", "1"), mapOf("1", "k"), mapOf("k", "2")} {
		h := hash(p)
		if old, ok := met[h]; ok || h == 0 {
			t.Errorf("the hash of %#v is 0 or equals that of %#v", p, old)
		}
		met[h] = p
	}
}

func setOf(list ...any) javaser.Set { return list }

func mapOf(pairs ...any) (m javaser.Map) {
	for ; len(pairs) > 1; pairs = pairs[2:] {
		m = append(m, javaser.Entry{Key: pairs[0], Value: pairs[1]})
	}
	return m
}
