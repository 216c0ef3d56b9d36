// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/lab"
)

// checkDatabases checks the features of databases that need the cooperation of two nodes.
func checkDatabases(t *testing.T, from, to *node) {
	t.Helper()
	expireAndReuse(t, from, []*node{from, to})
	publish(t, from, to)
	wake(t, from, to)
	watch(t, from, to)
	share(t, from, to)
}

// publish checks that a message reaches a subscriber on another node, and that PUBLISH counts the subscriber.
func publish(t *testing.T, from, to *node) {
	t.Helper()
	subscription := to.resp[database0].Subscribe(t.Context(), "news")
	defer subscription.Close()
	if _, err := subscription.ReceiveTimeout(t.Context(), lab.MaxWait); err != nil {
		t.Fatalf("SUBSCRIBE at %s: %v", to, err)
	}
	awaitAnswer(t, target{from, database0, "news"}, "1", command("PUBLISH", binary))
	received, err := subscription.ReceiveTimeout(t.Context(), lab.MaxWait)
	if m, ok := received.(*redis.Message); !ok || m.Payload != binary {
		t.Fatalf("%s received %v, %v, want the message of %s", to, received, err, from)
	}
}

// wake checks that a push on one node serves a client that is blocked on another node.
func wake(t *testing.T, from, to *node) {
	t.Helper()
	popped := make(chan string, 1)
	go func() { popped <- fmt.Sprint(target{to, database0, "queue"}.perform(command("BLPOP", 0))) }()
	lab.Eventually(t, lab.MaxWait, func() error {
		info, err := to.resp[database0].Info(t.Context(), "clients").Result()
		if err == nil && strings.Contains(info, "\nblocked_clients:0") {
			return fmt.Errorf("no client is blocked at %s", to)
		}
		return err
	})
	must(t, target{from, database0, "queue"}, command("RPUSH", "job"))
	if got, want := <-popped, fmt.Sprint("[queue job]", nil); got != want {
		t.Fatalf("BLPOP at %s = %s, want %s", to, got, want)
	}
}

// watch checks that a transaction fails if, and only if, another node has changed its watched key.
func watch(t *testing.T, from, to *node) {
	t.Helper()
	for changed, want := range map[string]error{"watched": redis.TxFailedErr, "unwatched": nil} {
		err := to.resp[database0].Watch(t.Context(), func(tx *redis.Tx) error {
			must(t, target{from, database0, changed}, command("INCR"))
			_, err := tx.TxPipelined(t.Context(), func(p redis.Pipeliner) error { return p.Incr(t.Context(), "watched").Err() })
			return err
		}, "watched")
		if err != want {
			t.Fatalf("EXEC at %s after %s has changed the %s key: error %v, want %v", to, from, changed, err, want)
		}
	}
}

// share checks that a function library and a user that one node creates take effect on another node.
func share(t *testing.T, from, to *node) {
	t.Helper()
	name := from.Name + from.build.name
	source := fmt.Sprintf("#!lua name=app\nredis.register_function('mark', function(keys) redis.call('set', keys[1], 1) return '%s' end)", name)
	// A target's key becomes the command's first argument, so here it holds a subcommand or a function's name.
	must(t, target{from, database0, "LOAD"}, command("FUNCTION", "REPLACE", source))
	awaitAnswer(t, target{to, database0, "mark"}, name, command("FCALL", 1, "marked"))
	must(t, target{from, database0, "SETUSER"}, command("ACL", name, "on", "~*", "+get"))
	awaitAnswer(t, target{to, database0, "DRYRUN"}, "OK", command("ACL", name, "GET", "k"))
}

// checkLightHost checks that a light host caches a key, and drops it when the key is written.
func checkLightHost(t *testing.T, writer, light *node) {
	t.Helper()
	for _, value := range []string{"first", strings.Repeat("second", 1000)} {
		must(t, target{writer, database0, "cached"}, command("SET", value))
		before := light.Replication().Light.LocalReads
		lab.Eventually(t, lab.MaxWait, func() error {
			if got := must(t, target{light, database0, "cached"}, command("GET")); got != value {
				t.Fatalf("GET at %s = %.20q, want %.20q", light, got, value)
			}
			if st := light.Replication().Light; st.LocalReads == before {
				return fmt.Errorf("%s has served no local read: %+v", light, *st)
			}
			return nil
		})
	}
}

// expireAndReuse lets keys expire on all hosts, and writes them again. Nothing of the old values may return.
func expireAndReuse(t *testing.T, n *node, all []*node) {
	t.Helper()
	counter := func(on *node) target { return target{on, database0, "brief-counter-" + n.Name} }
	hash := func(on *node) target { return target{on, database0, "brief-hash-" + n.Name} }
	must(t, counter(n), transaction("INCR @", "PEXPIRE @ 50"))
	must(t, hash(n), transaction("HSET @ old 1", "PEXPIRE @ 50"))
	for _, reader := range all {
		awaitAnswer(t, counter(reader), "0", command("EXISTS"))
		awaitAnswer(t, hash(reader), "0", command("EXISTS"))
	}
	must(t, counter(n), limit(1000*days(1)))
	must(t, hash(n), command("HSET", "new", 1))
	for _, reader := range all {
		awaitAnswer(t, counter(reader), "1 | 1 days", command("GET"), daysLeft)
		awaitAnswer(t, hash(reader), "map[new:1] | no TTL", fields, daysLeft)
	}
}
