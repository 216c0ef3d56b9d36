// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

func idleTime(conn *respconn.Conn, key string) int {
	conn.T.Helper()
	reply := conn.Do("OBJECT", "IDLETIME", key)
	seconds, ok := clustertest.Number(reply)
	if !ok {
		conn.T.Fatalf("OBJECT IDLETIME %s = %s, want a number", key, reply)
	}
	return seconds
}

// A job that deletes idle keys must not find a key idle that is read on another host.
func TestIdleTimeCountsTheReadsOfAllHosts(t *testing.T) {
	const maxError = 11 // seconds
	for _, policy := range strings.Fields("volatile-lru allkeys-lru noeviction volatile-ttl allkeys-random allkeys-lrm") {
		t.Run(policy, func(t *testing.T) {
			clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
				conns := []*respconn.Conn{c.Client(1), c.Client(2), c.Client(3)}
				conns[0].Run("CONFIG SET maxmemory-policy "+policy, "SET unused v")
				for i := range conns {
					conns[0].Run(fmt.Sprintf("SET session%d v EX 9000", i), fmt.Sprintf("HSET hash%d f v", i))
				}
				for second := range 90 {
					for i, conn := range conns {
						conn.Run(fmt.Sprint("GET session", i), fmt.Sprintf("HGET hash%d f", i))
					}
					time.Sleep(time.Second)
					for asked, conn := range conns {
						for _, key := range strings.Fields("session0 session1 session2 hash0 hash1 hash2") {
							if idle := idleTime(conn, key); idle > maxError {
								t.Fatalf("after %d s, %s is idle for %d s on h%d, want at most %d", second, key, idle, asked+1, maxError)
							}
						}
					}
				}
				for asked, conn := range conns {
					if idle := idleTime(conn, "unused"); idle < 90 {
						t.Errorf("an unused key is idle for %d s on h%d, want at least 90", idle, asked+1)
					}
				}
			})
		})
	}
}

func TestFrequencyCountsTheReadsOfAllHosts(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		c.Client(1).Run("CONFIG SET maxmemory-policy allkeys-lfu lfu-log-factor 0", "SET k v")
		for host := 1; host <= 3; host++ {
			for conn, i := c.Client(host), 0; i < 20; i++ {
				conn.Run("GET k")
			}
			time.Sleep(time.Second)
		}
		for host := 1; host <= 3; host++ {
			if frequency, _ := clustertest.Number(c.Client(host).Do("OBJECT", "FREQ", "k")); frequency < 60 {
				t.Errorf("OBJECT FREQ on h%d = %d after 60 reads, want at least 60", host, frequency)
			}
		}
	})
}

// A restarted host has not seen the earlier reads, and must not report such keys as idle.
func TestRestartCountsAsAUse(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(1).Run("SET k v")
		time.Sleep(10 * time.Minute)
		c.Client(1).Run("GET k")
		c.Kill(2)
		c.Boot(2)
		if idle := idleTime(c.Client(2), "k"); idle > 60 {
			t.Errorf("OBJECT IDLETIME after a restart = %d, want less than a minute", idle)
		}
	})
}

// As in Redis, these commands leave a key's idle time alone, so that redis-cli --memkeys does too.
func TestInspectingAKeyIsNoUse(t *testing.T) {
	const inspections = `MEMORY USAGE k
OBJECT ENCODING k
TYPE k
EXISTS k
TTL k
PEXPIRETIME k
KEYS k
SCAN 0 MATCH k TYPE hash
RANDOMKEY
WATCH k|UNWATCH
MULTI|MEMORY USAGE k|TTL k|EXEC
EVAL_RO return(redis.call('type',KEYS[1])) 1 k
EVAL return(redis.call('ttl',KEYS[1])) 1 k`
	for _, policy := range []string{"volatile-lru", "allkeys-lru"} {
		clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
			c.Client(1).Run("CONFIG SET maxmemory-policy " + policy)
			for host := 1; host <= 3; host++ {
				primary, conn := c.Client(1), c.Client(host)
				for i, requests := range strings.Split(inspections, "\n") {
					primary.Run("DEL k", []string{"SET k v", "HSET k f v"}[(i+host)%2])
					time.Sleep(15 * time.Second)
					conn.Run(strings.Split(requests, "|")...)
					time.Sleep(time.Second)
					if idle := idleTime(primary, "k"); idle < 15 {
						t.Errorf("%s: idle time after %s on h%d = %d s, want at least 15", policy, requests, host, idle)
					}
				}
			}
		})
	}
}
