// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// watchedTransactions holds one transaction for each way in which EXEC reaches its data: as a write, as a read, and as a request
// that also needs the client's connection.
var watchedTransactions = [][]string{
	{"MULTI", "SET other 1", "EXEC"},
	{"MULTI", "EXISTS other", "EXEC"},
	{"MULTI", "SET other 1", "CLIENT GETNAME", "EXEC"},
}

// expectWatch watches the key k while meanwhile runs, and checks whether each kind of transaction then commits.
func expectWatch(watcher *respconn.Conn, commits bool, what string, meanwhile func()) {
	watcher.T.Helper()
	for _, transaction := range watchedTransactions {
		watcher.Run("WATCH k")
		meanwhile()
		if got := watcher.Try(transaction...); (got[0] == '[') != commits || (!commits && got != "nil") {
			watcher.T.Errorf("%q after %s = %s, want commit = %t", transaction, what, got, commits)
		}
	}
}

// checkWatchOfAMissingKey checks that WATCH notices every way in which a key can come and go, and nothing else.
func checkWatchOfAMissingKey(watcher, writer *respconn.Conn) {
	for _, test := range []struct {
		requests []string
		commits  bool
	}{
		{[]string{"SET k v", "DEL k"}, false},
		{[]string{"DEL k"}, true},
		{[]string{"RPUSH k v", "LPOP k"}, false},
		{[]string{"SET unrelated v", "DEL unrelated"}, true},
		{[]string{"MULTI", "SET k v", "DEL k", "EXEC"}, false},
		{[]string{"SET k v", "RENAME k unrelated"}, false},
		{[]string{"SET k v PX 1"}, false},
		{[]string{"GET k"}, true},
		{[]string{"HSET k f v", "HPEXPIRE k 1 FIELDS 1 f"}, false},
		{[]string{"SET k v", "FLUSHDB"}, false},
		{[]string{"FLUSHDB"}, true},
	} {
		expectWatch(watcher, test.commits, fmt.Sprintf("%q", test.requests), func() {
			writer.Run(test.requests...)
			time.Sleep(20 * time.Millisecond)
		})
	}
}

func TestWatchNoticesAKeyThatCameAndWent(t *testing.T) {
	for host, kind := range map[int]string{1: "primary", 2: "replica", 3: "light host"} {
		t.Run(kind, func(t *testing.T) {
			clustertest.WithLights(t, 1, func(c *cluster.Cluster) { checkWatchOfAMissingKey(c.Client(host), c.Client(1+host%2)) })
		})
	}
	t.Run("single host", func(t *testing.T) {
		cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) { checkWatchOfAMissingKey(c.Client(1), c.Client(1)) })
	})
	t.Run("local region", func(t *testing.T) {
		clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
			checkWatchOfAMissingKey(clustertest.InDatabase(c, 2, "2"), clustertest.InDatabase(c, 2, "2"))
		})
	})
	t.Run("replicated region", func(t *testing.T) {
		clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
			checkWatchOfAMissingKey(clustertest.InDatabase(c, 1, "3"), clustertest.InDatabase(c, 2, "3"))
		})
	})
}

// The primary notices the key even if the watcher's host has not applied the writes when it sends EXEC.
func TestWatchNoticesWritesInFlight(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 2}, func(c *cluster.Cluster) {
		watcher := c.Client(2)
		watcher.Run("WATCH k")
		if got := watcher.Try("SET k v", "DEL k", "MULTI", "SET other 1", "EXEC"); got != "nil" {
			t.Errorf("EXEC behind SET and DEL in one pipeline = %s, want nil", got)
		}
	})
}

// A failover neither hides a key that came and went, nor fails the watch of a key that stayed missing.
func TestWatchOfAMissingKeySurvivesAFailover(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		c.Client(1).Run("SET stays v", "DEL stays")
		watchers := map[*respconn.Conn]string{}
		for host := 2; host <= 3; host++ {
			for key, want := range map[string]string{"came": "nil", "stays": "[OK]"} {
				conn := c.Client(host)
				conn.Run("WATCH " + key)
				watchers[conn] = want
			}
		}
		c.Client(1).Run("SET came v", "DEL came")
		c.Stop(1)
		for conn, want := range watchers {
			if got := conn.Try(watchedTransactions[0]...); got != want {
				t.Errorf("EXEC after the failover = %s, want %s", got, want)
			}
		}
	})
}

// A host that has joined after a key was removed can watch that key, although it has never seen the removal.
func TestWatchOnAHostThatMissedTheRemoval(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 2}, func(c *cluster.Cluster) {
		c.Stop(2)
		c.Client(1).Run("SET k v", "DEL k")
		c.Reinstall(2)
		c.Start(2)
		c.AwaitReady(2)
		time.Sleep(2 * time.Second)
		expectWatch(c.Client(2), true, "a full sync", func() {})
	})
}
