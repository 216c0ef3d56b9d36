// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"testing"
	"time"
)

func TestSlowCommandsOfAllHosts(t *testing.T) {
	slow := func(second, took int, addr, name string, words ...string) SlowCommand {
		return SlowCommand{At: time.Unix(int64(second), 0), Took: time.Duration(took), Addr: addr, Name: name, Words: words}
	}
	var all clusterClients
	all.add("a", RedisClients{Served: true, Total: 2, Slow: []SlowCommand{slow(3, 10, "[::1]:1", "", "sort", "l"), slow(1, 20, "[::1]:2", "report", "keys", "*")}})
	all.add("b", RedisClients{Served: true, Total: 1, Slow: []SlowCommand{slow(4, 5, "[::1]:3", "", "SORT"), slow(2, 30, "/run/s:0", "report", "KEYS"), {}}})
	all.add("c", RedisClients{})
	all.finish()
	if got := fmt.Sprint(all.Hosts, all.Total, all.Causes); got != "2 3 [{KEYS report [a b] 2 50ns 30ns} {SORT ::1 [a b] 2 15ns 10ns}]" {
		t.Errorf("hosts, clients and causes = %s, want 2, 3, and KEYS before SORT with two commands each", got)
	}
	var order string
	for _, e := range all.Slow {
		order += fmt.Sprint(e.Host, e.At.Unix())
	}
	if order != "b4a3b2a1" {
		t.Errorf("order of slow commands = %s, want b4a3b2a1", order)
	}
}

func TestLongWaitsOfAllHosts(t *testing.T) {
	wait := func(second int64, event string) LongWait { return LongWait{At: time.Unix(second, 0), Event: event} }
	var all clusterClients
	all.add("a", RedisClients{Served: true, Waits: []LongWait{wait(3, "wait-commit"), wait(1, "wait-lock")}})
	all.add("b", RedisClients{Served: true, Waits: []LongWait{wait(2, "wait-primary")}})
	var got string
	for _, w := range all.finish().Waits {
		got += w.Host + " " + w.Event + ", "
	}
	if want := "a wait-commit, b wait-primary, a wait-lock, "; got != want {
		t.Errorf("waits = %q, want %q", got, want)
	}
}
