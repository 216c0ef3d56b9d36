// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// A workload is one command and the data that it runs on.
type workload struct {
	name string
	// command is empty for a test built into redis-benchmark. LRANGE is spelled out,
	// because the built-in test runs LPUSH first, which would count as its CPU time.
	command string
	cost    int // divides the number of requests
	data    dataset
	effect  effect
}

// An effect is what a run does to the size of its data.
type effect int

const (
	steady   effect = iota // filled once
	grows                  // cleared before each run
	drains                 // filled before each run, so that no pop finds it empty
	refilled               // filled with -keys items before each run
)

// A dataset is filled by a command that takes many items; without one, each item is a command.
// The names of keys and members are those that redis-benchmark uses.
type dataset struct {
	command []any
	item    func(i int, value string) []any
}

func numbered(prefix string, i int) string { return fmt.Sprintf("%s:%012d", prefix, i) }

var (
	nothing  dataset
	values   = dataset{[]any{"MSET"}, func(i int, v string) []any { return []any{numbered("key", i), v} }}
	counters = dataset{[]any{"MSET"}, func(i int, _ string) []any { return []any{numbered("counter", i), 1} }}
	list     = dataset{[]any{"RPUSH", "mylist"}, func(_ int, v string) []any { return []any{v} }}
	set      = dataset{[]any{"SADD", "myset"}, func(i int, _ string) []any { return []any{numbered("element", i)} }}
	hash     = dataset{[]any{"HSET", "myhash"}, func(i int, v string) []any { return []any{numbered("element", i), v} }}
	sessions = dataset{nil, func(i int, v string) []any {
		return []any{"HSET", numbered("session", i), "user", i, "seen", i, "data", v}
	}}
	timedHash = dataset{nil, func(i int, v string) []any {
		return []any{"HSETEX", "myhash", "EX", 3600, "FIELDS", 1, numbered("element", i), v}
	}}
	timedSessions = dataset{nil, func(i int, v string) []any {
		return []any{"HSETEX", numbered("session", i), "EX", 3600, "FIELDS", 3, "user", i, "seen", i, "data", v}
	}}
	rankings = dataset{nil, func(i int, _ string) []any { return []any{"ZADD", numbered("ranking", i), 1, "a", 2, "b", 3, "c"} }}
	zset     = dataset{[]any{"ZADD", "myzset"}, func(i int, _ string) []any { return []any{i, numbered("element", i)} }}
	sketches = dataset{nil, func(i int, _ string) []any {
		return []any{"PFADD", fmt.Sprint("visitors:", i%2), numbered("element", i)}
	}}
	// The places are spread over one degree of longitude and latitude.
	places = dataset{[]any{"GEOADD", "places"}, func(i int, _ string) []any {
		return []any{13 + float64(i*7919%10007)/10007, 52 + float64(i*104729%9973)/9973, numbered("element", i)}
	}}
)

// groupStream returns a stream with the IDs 1-1, 1-2, … and a group. With delivered its entries are pending.
func groupStream(delivered bool) dataset {
	return dataset{item: func(i int, v string) []any {
		switch {
		case i == 0:
			return []any{"XGROUP", "CREATE", "jobs", "g", 0, "MKSTREAM"}
		case delivered && i%1000 == 999:
			return []any{"XREADGROUP", "GROUP", "g", fmt.Sprint("worker", i/1000%10), "STREAMS", "jobs", ">"}
		}
		return []any{"XADD", "jobs", fmt.Sprint("1-", i), "myfield", v}
	}}
}

// workloads are redis-benchmark's default list (one key for each collection), SET with EX,
// MGET of ten keys, writes to many small collections, and the commands that the list lacks.
var workloads = []workload{
	{"ping_inline", "", 1, nothing, steady},
	{"ping_mbulk", "", 1, nothing, steady},
	{"set", "", 1, values, steady},
	{"set_ex", "SET key:__rand_int__ VALUE EX 3600", 1, values, steady},
	{"get", "", 1, values, steady},
	{"incr", "", 1, counters, steady},
	{"mset", "", 8, values, steady},
	{"mget", "MGET" + strings.Repeat(" key:__rand_int__", 10), 8, values, steady},
	{"lpush", "", 2, nothing, grows},
	{"rpush", "", 2, nothing, grows},
	{"lpop", "", 2, list, drains},
	{"rpop", "", 2, list, drains},
	{"sadd", "", 2, set, steady},
	{"hset", "", 2, hash, steady},
	{"hset_keys", "HSET session:__rand_int__ data VALUE", 2, sessions, steady},
	{"zadd_keys", "ZADD ranking:__rand_int__ __rand_int__ a", 2, rankings, steady},
	{"spop", "", 2, set, drains},
	{"zadd", "", 4, zset, steady},
	{"zpopmin", "", 2, zset, drains},
	{"lrange_100", "LRANGE mylist 0 99", 25, list, steady},
	{"lrange_300", "LRANGE mylist 0 299", 75, list, steady},
	{"lrange_500", "LRANGE mylist 0 499", 125, list, steady},
	{"lrange_600", "LRANGE mylist 0 599", 150, list, steady},
	{"xadd", "XADD mystream * myfield VALUE", 4, nothing, grows},
	{"group_read", "XREADGROUP GROUP g worker0 COUNT 1 STREAMS jobs >", 5, groupStream(false), refilled},
	{"group_history", "XREADGROUP GROUP g worker0 COUNT 1 STREAMS jobs 1-__rand_int__", 4, groupStream(true), steady},
	{"group_ack", "XACK jobs g 1-__rand_int__", 4, groupStream(true), refilled},
	{"group_claim", "XCLAIM jobs g other 0 1-__rand_int__", 4, groupStream(true), steady},
	{"group_autoclaim", "XAUTOCLAIM jobs g other 0 1-__rand_int__ COUNT 10", 25, groupStream(true), steady},
	{"group_pending", "XPENDING jobs g 1-__rand_int__ + 10", 8, groupStream(true), steady},
	{"group_info", "XINFO GROUPS jobs", 4, groupStream(true), steady},
	{"set_ifeq", "SET key:__rand_int__ VALUE IFEQ VALUE", 1, values, steady},
	{"delifeq", "DELIFEQ key:__rand_int__ VALUE", 8, values, refilled},
	{"msetex", "MSETEX 10" + strings.Repeat(" key:__rand_int__ VALUE", 10) + " EX 3600", 8, values, steady},
	{"hsetex", "HSETEX myhash EX 3600 FIELDS 1 element:__rand_int__ VALUE", 2, timedHash, steady},
	{"hsetex_keys", "HSETEX session:__rand_int__ EX 3600 FIELDS 1 data VALUE", 2, timedSessions, steady},
	{"hexpire", "HEXPIRE myhash 3600 FIELDS 1 element:__rand_int__", 2, timedHash, steady},
	{"hexpire_keys", "HEXPIRE session:__rand_int__ 3600 FIELDS 1 data", 2, timedSessions, steady},
	{"hgetex", "HGETEX myhash EX 3600 FIELDS 1 element:__rand_int__", 2, timedHash, steady},
	{"httl", "HTTL myhash FIELDS 1 element:__rand_int__", 2, timedHash, steady},
	{"hpersist", "HPERSIST myhash FIELDS 1 element:__rand_int__", 8, timedHash, refilled},
	{"hgetdel", "HGETDEL myhash FIELDS 1 element:__rand_int__", 8, timedHash, refilled},
	{"pfadd", "PFADD visitors:0 element:__rand_int__", 1, sketches, steady},
	{"pfadd_new", "PFADD visitors:0 element:__rand_int__", 2, nothing, grows},
	{"pfadd_keys", "PFADD visitors:__rand_int__ element:__rand_int__", 2, nothing, grows},
	{"pfcount", "PFCOUNT visitors:0", 2, sketches, steady},
	{"pfcount_2", "PFCOUNT visitors:0 visitors:1", 50, sketches, steady},
	{"pfmerge", "PFMERGE visitors:all visitors:0 visitors:1", 50, sketches, steady},
	{"geoadd", "GEOADD places 13.5 52.5 element:__rand_int__", 4, places, refilled},
	{"geopos", "GEOPOS places element:__rand_int__", 2, places, steady},
	{"geodist", "GEODIST places element:__rand_int__ element:__rand_int__", 2, places, steady},
	{"geosearch", "GEOSEARCH places FROMMEMBER element:__rand_int__ BYRADIUS 1 km COUNT 10 WITHDIST", 50, places, steady},
}

func workloadNames() (names []string) {
	for _, w := range workloads {
		names = append(names, w.name)
	}
	return names
}

func chooseWorkloads(text string) ([]workload, error) {
	names, err := subset("tests", text, append(workloadNames(), "all", "none", "group")...)
	return slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool {
		asGroup := w.needsGroups() && slices.Contains(names, "group")
		return !asGroup && !slices.Contains(names, w.name) && !slices.Contains(names, "all")
	}), err
}

func (w workload) needsGroups() bool { return strings.HasPrefix(w.name, "group_") }

// requests is the length of a run: a whole number of pipelines for each client.
func (w workload) requests(depth int) int {
	cost, batch := w.cost, *clients*depth
	if depth == 1 {
		cost = max(cost, 8)
	}
	return max(1, *requests/cost/batch) * batch
}

// args are redis-benchmark's last arguments.
func (w workload) args() []string {
	if w.command == "" {
		return []string{"-t", w.name}
	}
	return strings.Fields(strings.ReplaceAll(w.command, "VALUE", strings.Repeat("x", *size)))
}

// reset replaces the server's data by n items.
func (s *server) reset(ctx context.Context, d dataset, n int) error {
	if err := s.conns[0].Do(ctx, "FLUSHALL", "SYNC").Err(); err != nil {
		return fmt.Errorf("FLUSHALL: %w", err)
	}
	value := strings.Repeat("x", *size)
	for i := 0; d.item != nil && i < n; {
		args, pipe := slices.Clone(d.command), s.conns[0].Pipeline()
		for end := min(n, i+500); i < end; i++ {
			if d.command == nil {
				pipe.Do(ctx, d.item(i, value)...)
			} else {
				args = append(args, d.item(i, value)...)
			}
		}
		if d.command != nil {
			pipe.Do(ctx, args...)
		}
		if _, err := pipe.Exec(ctx); err != nil {
			return fmt.Errorf("filling, at item %d: %w", i, err)
		}
	}
	return s.settle(ctx)
}
