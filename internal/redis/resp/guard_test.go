// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/db/backing"
	"lateral/internal/redis/keyloss"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/transfer/backup"
)

const guardedSessions = 200

func storeSessions(c *cluster.Cluster) {
	clustertest.MakeCache(c)
	client := c.Client(1)
	for i := range guardedSessions {
		client.Run(fmt.Sprintf("SET session:%d %0100d EX 9000", i, i))
	}
}

func TestKeysThatConfigSetEvictsCanBeRestored(t *testing.T) {
	const lower = "CONFIG SET maxmemory-db0 512"
	for name, x := range map[string]struct {
		options  cluster.Options
		host     int
		requests []string
	}{
		"primary":     {host: 1, requests: []string{lower}},
		"replica":     {host: 2, requests: []string{lower, lower}},
		"transaction": {host: 2, requests: []string{"MULTI", lower, "EXEC"}},
		"policy":      {host: 2, requests: []string{"CONFIG SET maxmemory-policy noeviction", lower, "CONFIG SET maxmemory-policy volatile-lru"}},
		"light host":  {cluster.Options{Hosts: 3, Light: 3}, 3, []string{lower}},
		"witness":     {clustertest.WithSettings(3, map[int]string{3: "Witness=true"}), 3, []string{lower}},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, x.options, func(c *cluster.Cluster) {
				storeSessions(c)
				c.Client(x.host).Run(x.requests...)
				time.Sleep(time.Second) // EXEC does not wait until the other hosts have the setting
				c.Client(1).Run("SET evicts 1 EX 9000")
				if left, _ := clustertest.Number(c.Client(2).Words("DBSIZE")); left > 10 {
					t.Fatalf("%d keys are left, want at most 10", left)
				}
				c.Client(2).Run("CONFIG SET maxmemory-db0 0", "DEL evicts", "SET later 1")
				clustertest.RestoreOn(c, 2, "before-limit")
				clustertest.Dialogue(c.Client(1), fmt.Sprint("DBSIZE -> #", guardedSessions+1), "GET later -> 1")
			})
		})
	}
}

func TestConfigSetIsRefusedIfItsVictimsCannotBeSaved(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		storeSessions(c)
		// Make saving fail by putting a regular file where the directory for restore points belongs.
		dir := filepath.Join(c.Dir(), "h2")
		os.MkdirAll(dir, 0o700)
		if err := os.WriteFile(filepath.Join(dir, "undo"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		client := c.Client(2)
		for _, requests := range [][]string{{"CONFIG SET maxmemory-db0 512"}, {"MULTI", "CONFIG SET maxmemory-db0 512", "EXEC"}} {
			if reply := client.Try(requests...); !strings.Contains(reply, "cannot be saved") {
				t.Errorf("%v = %s, want an error that the keys cannot be saved", requests, reply)
			}
		}
		clustertest.Dialogue(client, "SET one more -> OK", fmt.Sprint("DBSIZE -> #", guardedSessions+1), "CONFIG SET maxmemory-db0 1mb -> OK",
			"CONFIG SET keep-flushed off -> OK", "CONFIG SET maxmemory-db0 512 -> OK")
	})
}

// A restore point that holds only the keys of one prefix is listed, with the number of those keys.
func TestSavedPrefixIsListed(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		storeSessions(c)
		conn := clustertest.RecallOn(c, 2).Conn
		request, _ := json.Marshal(keyloss.Request{Removal: &keyloss.Removal{Region: "RespDB0", Prefix: []byte("session:19")}, Save: true})
		if _, err := conn.Do("LATERAL.GUARD", string(request)); err != nil {
			t.Fatal(err)
		}
		if keys := *clustertest.PointsOn(c, 1, "before-rm", 1)[0].Keys; keys != 11 {
			t.Errorf("%d keys were saved, want 11", keys)
		}
	})
}

// guardPrefixOn asks a host to save the keys of database 0 that start with prefix.
func guardPrefixOn(c *cluster.Cluster, host int, prefix string) (outcome keyloss.Outcome) {
	c.T.Helper()
	request, _ := json.Marshal(keyloss.Request{Removal: &keyloss.Removal{Region: "RespDB0", Prefix: []byte(prefix)}, Save: true})
	reply, err := clustertest.RecallOn(c, host).Conn.Do("LATERAL.GUARD", string(request))
	if err == nil {
		err = json.Unmarshal([]byte(reply.Text), &outcome)
	}
	if err != nil {
		c.T.Fatal(err)
	}
	return outcome
}

func TestGuardOnHostsWithoutKeys(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3, Light: 3}, func(c *cluster.Cluster) {
		storeSessions(c)
		if o := guardPrefixOn(c, 3, "session:"); o.Point == "" || o.RestoreOn != "h1" {
			t.Errorf("outcome on a light host = %+v, want a point to restore on h1", o)
		}
		if o := guardPrefixOn(c, 2, "session:"); o.Point == "" || o.RestoreOn != "" {
			t.Errorf("outcome on a replica = %+v, want a point to restore locally", o)
		}
	})
	cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: "Witness=true"}), func(c *cluster.Cluster) {
		storeSessions(c)
		if o := guardPrefixOn(c, 3, "session:"); len(o.Effects) > 0 || !strings.Contains(o.Failure, "witness") {
			t.Errorf("outcome on a witness = %+v, want a refusal", o)
		}
	})
}

func TestGuardWarnsOfKeysThatItCannotSave(t *testing.T) {
	withRemoteTier := func(_ int, config *resp.Config) {
		statusOf := config.RegionStatus
		config.RegionStatus = func(region string) cache.RegionStatus {
			status := statusOf(region)
			status.Remotes = append(status.Remotes, cache.RemoteStatus{})
			return status
		}
	}
	cluster.Run(t, cluster.Options{ConfigureServer: withRemoteTier}, func(c *cluster.Cluster) {
		storeSessions(c)
		if o := guardPrefixOn(c, 2, "session:"); o.Point == "" || !strings.Contains(fmt.Sprint(o.Effects), "only the remote tier has") {
			t.Errorf("outcome with local keys = %+v, want a restore point and a warning about the remote tier", o)
		}
		if o := guardPrefixOn(c, 2, "other:"); len(o.Effects) == 0 || o.NotKept == "" {
			t.Errorf("outcome without local keys = %+v, want Effects and NotKept", o)
		}
	})
}

func TestMaxClientsDoesNotLockTheOperatorOut(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(2).Run("CONFIG SET maxclients 1")
		if _, err := clustertest.RecallOn(c, 2).Conn.Do("LATERAL.CONFIG", "set", "maxclients", "100"); err != nil {
			t.Error(err)
		}
	})
}

// leaveSessionsToTier enables a backing tier (an external server that stores all keys) and evicts the session:* keys
// from every host's memory, so that only the tier has them.
func leaveSessionsToTier(c *cluster.Cluster) {
	_, addr := c.StartTier(9, 1)
	turnOn := backing.Request{Action: backing.TurnOn}
	turnOn.Server.Servers, turnOn.Server.KeyPrefix = []string{addr}, "lateral"
	request, _ := json.Marshal(turnOn)
	if _, err := node.OfNode(c.Nodes[2].Node).Tier().Ask(c.T.Context(), request); err != nil {
		c.T.Fatal(err)
	}
	time.Sleep(10 * time.Second)
	for _, n := range c.Nodes {
		opened, _ := n.Store("RespDB0")
		table := node.OfStore(opened).Keys.Table
		for i := range guardedSessions {
			table.EvictOlder(opened.Now(), fmt.Sprint("session:", i), cache.Stamp{Time: math.MaxUint64}, math.MaxInt64/2)
		}
		if table.Len() > 0 {
			c.T.Fatalf("%d keys stay in memory", table.Len())
		}
	}
}

func TestGuardSavesTheKeysOfATier(t *testing.T) {
	var snapshotOfPrefix func(string) backup.Source
	options := cluster.Options{SimulatesTier: true, ConfigureServer: func(_ int, config *resp.Config) { snapshotOfPrefix = config.SnapshotOfPrefix }}
	// expectCopied checks the number of keys in a snapshot that is restricted to a prefix.
	expectCopied := func(prefix string, want int) {
		t.Helper()
		snapshot, _, err := snapshotOfPrefix(prefix)(context.Background(), "RespDB0")
		if err != nil {
			t.Fatal(err)
		}
		defer snapshot.Close()
		snapshot.Take()
		copied := 0
		err = snapshot.Detach()
		snapshot.Each(0, func(*cache.Element) bool { copied++; return true })
		if err != nil || copied != want {
			t.Errorf("snapshot has %d keys, %v; want %d", copied, err, want)
		}
	}
	cluster.Run(t, options, func(c *cluster.Cluster) {
		storeSessions(c)
		expectCopied("session:19", 11)
		leaveSessionsToTier(c)
		expectCopied("session:19", 11)
		client, allKeys := c.Client(2), fmt.Sprint("DBSIZE -> #", guardedSessions)

		if o := guardPrefixOn(c, 2, "session:"); len(o.Effects) != 1 || !strings.Contains(o.Effects[0], "200 keys") {
			t.Fatalf("outcome = %+v, want one effect on 200 keys", o)
		}
		if _, err := c.Nodes[2].Do(c.T.Context(), cache.Command{Op: cache.RemovePrefix, Region: "RespDB0", Key: "session:"}); err != nil {
			t.Fatal(err)
		}
		clustertest.Dialogue(client, "DBSIZE -> #0")
		clustertest.RestoreOn(c, 2, "before-rm")
		clustertest.Dialogue(client, allKeys)

		client.Run("CONFIG SET maxmemory-db0 512", "SET evicts 1 EX 9000")
		time.Sleep(time.Minute)
		if left, _ := clustertest.Number(client.Words("DBSIZE")); left > guardedSessions/2 {
			t.Fatalf("%d keys are left, want at most half of the sessions", left)
		}
		client.Run("CONFIG SET maxmemory-db0 0", "DEL evicts")
		clustertest.RestoreOn(c, 2, "before-limit")
		clustertest.Dialogue(client, allKeys, fmt.Sprintf("GET session:7 -> %0100d", 7))
	})
}
