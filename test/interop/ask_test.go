// SPDX-License-Identifier: Apache-2.0

//go:build ci

package interop

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
	"lateral/internal/testutil/lab"
)

// asking holds settings that make a node query its peers on a miss. The third disables put replication, so that misses
// occur.
var asking = []string{".AllowGet=true", ".PutOnlyMode=false", ".AllowPut=false"}

// A query is a driver command that makes a Java node query Lateral, and the expected answer.
type query struct{ line, want string }

// queries returns the queries that a JCS generation supports.
func queries(g generation) []query {
	qs := []query{{"get alpha s:here", "s:v"}, {"get alpha s:nowhere", "null"}}
	if g.profile != "jcs2" {
		qs = append(qs, qs[1], query{"get alpha s:here2", "s:w"})
	}
	if g.profile != "jcs13" { // the JCS 1.3 protocol supports only get
		qs = append(qs, query{"matching alpha here.*", "s:here,s:here2"}, query{"keyset alpha", "i:3,s:here,s:here2,s:zed"})
	}
	if g.profile == "jcs3" { // patterns are sent the same way in every generation, so test their syntax once
		qs = append(qs, query{`matching alpha (?!here2)h\w++`, "s:here"}, query{"matching alpha [z&&[^x]]ed", ""}) // uses a key that Java has not cached from an earlier query
	}
	return qs
}

// TestJavaQueriesLateral checks that Lateral answers a Java node's queries, and reports a miss without letting the query time out.
func TestJavaQueriesLateral(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, g generation) {
		if g.profile == "jcs2" {
			// Start a JVM for each query. JCS 2 closes its only connection to a peer after reading an answer (in
			// LateralTCPSender.sendAndReceive), and never reconnects.
			for i, q := range queries(g) {
				t.Run(fmt.Sprint(i, " ", strings.Fields(q.line)[0]), func(t *testing.T) {
					t.Parallel()
					j := askable(t, g)
					if err := asks(t, j, q); err != nil {
						t.Error(err)
					}
					if got := j.get("alpha", "s:here3"); got != "null" {
						t.Errorf("second get from JCS 2 = %s, want null", got)
					}
				})
			}
			return
		}
		err := asks(t, askable(t, g), queries(g)...)
		for again := 0; err != nil && g.profile == "jcs13" && again < 3; again++ {
			t.Logf("%v: a stall can outlast its fixed timeout, so a new pair is asked", err)
			err = asks(t, askable(t, g), queries(g)...)
		}
		if err != nil {
			t.Error(err)
		}
	})
}

// askable starts a Java node and a Lateral node that query each other on a miss, and stores test keys only in Lateral.
func askable(t *testing.T, g generation) *jvm {
	j, l := pair(t, g, asking...)
	put(t, l, "here", "v")
	put(t, l, "here2", "w")
	put(t, l, "here3", "w")
	put(t, l, "zed", "w")
	do(t, l, cache.Command{Op: cache.Remove, Origin: cache.LocalOnly, Key: "here3"})
	put(t, l, cache.JavaKey('I', "3"), "three")
	return j
}

// asks sends queries through a Java node and checks the answers. It returns an error if a get timed out, which JCS reports as a miss.
func asks(t *testing.T, j *jvm, qs ...query) error {
	t.Helper()
	timeout := socketTimeout
	if j.g.profile == "jcs13" {
		timeout = time.Second // fixed in JCS 1.3
	}
	for _, q := range qs {
		got, nanos, _ := strings.Cut(j.ask("%s", q.line), " ")
		ns, _ := strconv.ParseInt(nanos, 10, 64)
		if took := time.Duration(ns); got == "null" && took > timeout*9/10 {
			return fmt.Errorf("%s: no answer in %v", q.line, took)
		}
		if got != q.want {
			t.Errorf("%s: %s, want %s", q.line, got, q.want)
		}
	}
	return nil
}

// TestLateralQueriesJava checks that Lateral queries Java nodes on a miss and can list their keys, except in JCS 1.3, which has no
// such request. Replication continues meanwhile on its original connection.
func TestLateralQueriesJava(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, g generation) {
		const own = "jcs.region.beta.elementattributes" // this region's values are not replicated
		more := []string{own + "=" + g.root + ".engine.ElementAttributes", own + ".IsLateral=false"}
		a, b := lab.Port(t), lab.Port(t)
		l := open(t, node{g: g, port: a, peers: []int{b}, more: append(more, asking[0], asking[1], ".SocketTimeOut=6000")}) // a miss waits for this timeout
		j := start(t, node{g: g, port: b, peers: []int{a}, more: more})                                                     // the Java node does not query its peers
		linked(t, l, g, 1)
		reaches(t, "Lateral to Java", 0, lateralPuts(t, l), javaHas(j))
		misses(t, j, l)
		for _, key := range []string{"s:user:1", "s:user:2", "i:7"} {
			j.want("ok", "put alpha %s nulls:a,,b", key)
		}
		j.want("ok", "gput alpha grp s:user s:bob")
		group := cache.GroupKey("grp", "user")
		eventually(t, "the last put", func() bool { _, ok := held(t, l, group); return ok })
		do(t, l, cache.Command{Op: cache.RemoveAll, Origin: cache.LocalOnly})
		ask := func(op cache.Op, pattern string, limit time.Duration) cache.JavaHeld {
			t.Helper()
			h := askJava(t, l, limit, cache.Command{Op: op, Region: "alpha", Pattern: pattern})
			if h.Generation != g.family {
				t.Errorf("AskJava = %+v, want generation %s", h, g.family)
			}
			return h
		}
		if g.profile == "jcs13" {
			for _, op := range []cache.Op{cache.Keys, cache.GetMatching} {
				eventually(t, fmt.Sprint(op, " is sent and not answered"), func() bool {
					h := ask(op, "user.*", time.Second) // on a busy machine, this can time out before the request is sent
					if h.Err == "" {
						t.Fatalf("%s: %+v, want an error from JCS 1.3", op, h)
					}
					return strings.Contains(h.Err, "does not support the request")
				})
			}
		} else {
			for range 2 { // the second request reuses the connection, if it is still open
				want := []string{group, cache.JavaKey('I', "7"), "user:1", "user:2"}
				if h := ask(cache.Keys, "", time.Minute); h.Err != "" || !slices.Equal(h.Keys, want) {
					t.Errorf("key listing = %+v, want %q", h, want)
				}
			}
			if h := ask(cache.Keys, "user.*|grp/.*", time.Minute); h.Err != "" || fmt.Sprint(len(h.Keys), h.Keys[1:]) != "3 [user:1 user:2]" {
				t.Errorf("filtered key listing = %+v, want the group key, user:1 and user:2", h)
			}
			h := ask(cache.GetMatching, "user.*", time.Minute)
			if h.Err != "" || len(h.Elements) != 2 || h.Elements[1].Key != "user:2" {
				t.Fatalf("GetMatching = %+v, want user:1 and user:2", h)
			}
			if p, ok := jcs.Read(h.Elements[1].Value); !ok || fmt.Sprint(p) != "[a <nil> b]" {
				t.Errorf("value of user:2 = %#v, want [a <nil> b]", p)
			}
			if h := ask(cache.GetMatching, "no.*", time.Minute); h.Err != "" || len(h.Elements) != 0 {
				t.Errorf("GetMatching = %+v, want no elements", h)
			}
			askMany(t, j, l)
		}
		if n := l.Status().Regions[0].Elements; n != 0 {
			t.Errorf("%d elements were kept after the listings, want 0", n)
		}
		reaches(t, "Lateral to Java behind it", 2, lateralPuts(t, l), javaHas(j))
		reaches(t, "Java to Lateral behind it", 3, javaPuts(j), lateralHas(t, l))
		if c := l.Status().Endpoints[0].Counters; c["jcs_dialled"] != 1 {
			t.Errorf("counters = %v, want jcs_dialled = 1: queries must not break the replication connection", c)
		}
	})
}

// misses checks that Lateral fetches keys that only Java has, and reports a miss for a key that no node has.
func misses(t *testing.T, j *jvm, l *lateral.Node) {
	t.Helper()
	for i := range 3 {
		j.want("ok", "put alpha s:there%d i:%d", i, i)
	}
	eventually(t, "the last put", func() bool { _, ok := held(t, l, "there2"); return ok })
	for i := range 3 {
		key := fmt.Sprint("there", i)
		do(t, l, cache.Command{Op: cache.Remove, Origin: cache.LocalOnly, Key: key})
		rep := do(t, l, cache.Command{Op: cache.Get, Key: key})
		if p, _ := jcs.Read(rep.Element.Value); p != int32(i) {
			t.Errorf("Get(%s) = %v, want %d", key, p, i)
		}
	}
	missed := make(chan bool)
	go func() {
		rep, err := l.Do(context.Background(), cache.Command{Op: cache.Get, Region: "alpha", Key: "nowhere"})
		missed <- err == nil && !rep.Found
	}()
	reaches(t, "behind an unanswered question", 1, lateralPuts(t, l), javaHas(j))
	if !<-missed {
		t.Error("Get of an absent key did not report a miss")
	}
	want := int64(4)
	if j.g.profile == "jcs13" {
		want++ // Lateral sends one more query to detect the node's attribute format
	}
	if n := l.Status().Endpoints[0].Counters["jcs_asked"]; n != want {
		t.Errorf("jcs_asked = %d, want %d", n, want)
	}
	j.want("ok", "clear alpha")
	eventually(t, "clear", func() bool { return l.Status().Regions[0].Elements == 0 })
}

// askJava sends a query to the only Java node and returns its answer.
func askJava(t *testing.T, l *lateral.Node, limit time.Duration, c cache.Command) cache.JavaHeld {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	all, err := l.AskJava(ctx, c)
	if err != nil || len(all) != 1 {
		t.Fatalf("AskJava = %+v, %v; want one answer", all, err)
	}
	return all[0]
}

// askMany checks that Lateral can list 20,000 keys and values of a Java node, a reply of several megabytes.
func askMany(t *testing.T, j *jvm, l *lateral.Node) {
	t.Helper()
	const many = 20_000
	j.ask("fill beta many %d 200", many)
	// Lateral waits ten seconds for a listing. On a busy machine, a JVM that has not compiled its
	// serialization code yet can need longer.
	askUntilAnswered := func(c cache.Command) (h cache.JavaHeld) {
		t.Helper()
		eventually(t, fmt.Sprint(c.Op, " is answered"), func() bool {
			h = askJava(t, l, time.Minute, c)
			return !strings.Contains(h.Err, "not answered in time")
		})
		return h
	}
	if h := askUntilAnswered(cache.Command{Op: cache.Keys, Region: "beta"}); h.Err != "" || len(h.Keys) != many {
		t.Errorf("listed %d keys with error %s, want %d", len(h.Keys), h.Err, many)
	}
	h := askUntilAnswered(cache.Command{Op: cache.GetMatching, Region: "beta", Pattern: "many.*"})
	if h.Err != "" || len(h.Elements) != many || !strings.HasPrefix(h.Elements[many-1].Value.Bytes, "xxx") {
		t.Errorf("listed %d elements with error %s, want %d", len(h.Elements), h.Err, many)
	}
}
