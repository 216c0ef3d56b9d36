// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

func lightTracker(c *cluster.Cluster, host int, options string) *respconn.Conn {
	conn := c.Client(host)
	conn.Run("HELLO 3", "CLIENT TRACKING ON"+options)
	clustertest.AwaitLeases(c)
	return conn
}

func TestLightHostInvalidatesOnlyWhatChanges(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		writer, reader := c.Client(2), lightTracker(c, 3, "")
		for _, read := range []string{"STRLEN k", "MULTI|STRLEN k|EXEC", "SELECT 1|MULTI|SELECT 0|STRLEN k|EXEC", `EVAL "return redis.call('STRLEN', 'k')" 0`,
			`EVAL_RO "return redis.call('STRLEN', KEYS[1])" 1 k`} {
			for _, change := range []string{"APPEND k x", "DEL k", "FLUSHDB", "PING"} {
				for _, size := range []int{1, 100_000} { // the light host does not cache the long value
					writer.Do("SET", "k", strings.Repeat("x", size), "EX", "1")
					c.Client(3).Run("STRLEN k")
					reader.Try(strings.Split(read, "|")...)
					writer.Run("SET k other NX", "SET unrelated v")
					clustertest.ExpectWakings(reader, 0, read)
					writer.Run(change)
					if change == "PING" {
						time.Sleep(2 * time.Second)
					}
					clustertest.ExpectWakings(reader, 1, read+" and "+change)
				}
			}
		}
		reader.Run("GET k")
		c.Isolate(3)
		time.Sleep(2400 * time.Millisecond) // until the silent link is closed
		clustertest.ExpectWakings(reader, 1, "the loss of the primary")
	})
}

// Lock libraries run a script, and sleep until CLIENT TRACKING invalidates its key. On a light
// host, which forwards writes to the primary, a NOLOOP client must be woken only by other clients'
// writes.
func TestLocksSleepOnLightHosts(t *testing.T) {
	const script = "redis.call(unpack(ARGV)) return redis.call('GET', KEYS[1])"
	clustertest.WithLights(t, 2, func(c *cluster.Cluster) {
		holder, waiter := lightTracker(c, 3, " NOLOOP"), lightTracker(c, 4, " NOLOOP")
		holder.Expect("first", "EVAL", script, "1", "lock", "SET", "lock", "first", "NX")
		waiter.Expect("first", "EVAL", script, "1", "lock", "SET", "lock", "second", "NX")
		clustertest.ExpectWakings(waiter, 0, "its own attempt")
		holder.Expect("first", "EVAL", script, "1", "lock", "EXPIRE", "lock", "60")
		holder.Try("MULTI", "EXPIRE lock 70", "GET lock", "EXEC")
		clustertest.ExpectWakings(holder, 0, "its own renewals")
		clustertest.ExpectWakings(waiter, 1, "the holder's renewals")
		c.Client(1).Run("DEL lock")
		clustertest.ExpectWakings(holder, 1, "the removal")
	})
}

func TestChangeOvertakesTheReplyOfAScript(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		reader := lightTracker(c, 3, "")
		c.Delay(2, 1, 100*time.Millisecond)
		reader.Send("EVAL", "redis.call('INCR', 'n') return redis.call('GET', 'k')", "0")
		time.Sleep(50 * time.Millisecond)
		c.Client(1).Run("SET k v")
		clustertest.ExpectWakings(reader, 1, "the change")
	})
}

func TestBroadcastOnALightHostCoversUnreadKeys(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		reader := lightTracker(c, 3, " BCAST PREFIX user:")
		c.Client(2).Run("SET user:1 v", "SET page:1 v")
		clustertest.ExpectWakings(reader, 1, "two writes")
	})
}
