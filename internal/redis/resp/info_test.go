// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// numberIn returns a numeric field of an INFO section.
func numberIn(c *respconn.Conn, section, name string) int64 {
	c.T.Helper()
	m := regexp.MustCompile(`\n` + name + `:(-?\d+)\r`).FindStringSubmatch(c.Do("INFO", section))
	if m == nil {
		c.T.Fatalf("INFO %s has no number %s", section, name)
	}
	n, _ := strconv.ParseInt(m[1], 10, 64)
	return n
}

func trustedClient(c *cluster.Cluster, host int) *respconn.Conn {
	return c.ClientFrom(host, host, cluster.TrustedPort)
}

func TestClientListShowsTheStateOfOtherClients(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		subscriber, inTransaction, stalled := c.Client(2), c.Client(2), c.Client(2)
		subscriber.Run("CLIENT SETNAME subscriber", "HELLO 3", "SUBSCRIBE a", "PSUBSCRIBE b*", "SSUBSCRIBE c")
		inTransaction.Run("CLIENT SETNAME transaction", "SELECT 3", "WATCH x y", "MULTI", "GET x")
		stalled.Run("CLIENT SETNAME stalled", "SETRANGE large 8000000 x")
		stalled.Send("GET", "large")
		c.Client(2) // a client that has sent no command is listed with cmd=NULL
		time.Sleep(time.Second)
		for _, host := range c.Running() {
			observer := c.Client(host)
			expectMatch(observer, `name=subscriber .* flags=P db=0 sub=1 psub=1 ssub=1 multi=-1 .* omem=0 .* resp=3 `, "CLIENT LIST")
			expectMatch(observer, `name=transaction .* flags=x db=3 .* multi=1 watch=2 .* multi-mem=[1-9]`, "CLIENT LIST")
			expectMatch(observer, `name=stalled .* omem=\d{7} tot-mem=\d{7,} events=rw `, "CLIENT LIST")
			expectMatch(observer, `flags=N .* multi=-1 .* cmd=NULL user=default redir=-1 resp=2 `, "CLIENT LIST")
		}
		expectMatch(c.Client(2), "pubsub_clients:1\r\nwatching_clients:1\r", "INFO clients")
		expectMatch(c.Client(2), "pubsubshard_channels:1\r", "INFO stats")
	})
}

func TestEveryBackupCountsAsASave(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(2)
		download := func(request ...string) {
			conn := trustedClient(c, 2)
			conn.Send(request...)
			io.Copy(io.Discard, conn.In)
		}
		for i, backup := range []struct {
			name string
			make func()
		}{
			{"SAVE", func() { client.Run("SAVE") }},
			{"lateral backup", func() { trustedClient(c, 2).Do("LATERAL.ARCHIVE", `{"action":"backup"}`) }},
			{"lateral backup FILE", func() {
				before := client.Do("LASTSAVE")
				download("LATERAL.BACKUP", "{}")
				client.Expect(before, "LASTSAVE") // the backup counts only once the client confirms that it has written the file
				trustedClient(c, 2).Do("LATERAL.ARCHIVE", `{"action":"note"}`)
			}},
			{"redis-cli --rdb", func() { download("SYNC") }},
			{"backup-every", func() { client.Run("CONFIG SET backup-every 1d") }},
		} {
			client.Run("SET a 1", "SET b 2", "DEL a")
			time.Sleep(time.Minute)
			if changes := numberIn(client, "persistence", "rdb_changes_since_last_save"); changes != 3 {
				t.Errorf("before %s there are %d unsaved changes, want 3", backup.name, changes)
			}
			began := time.Now().Unix()
			backup.make()
			time.Sleep(3 * time.Second)
			saved, saves := numberIn(client, "persistence", "rdb_last_save_time"), numberIn(client, "persistence", "rdb_saves")
			if saved < began || saves != int64(i+1) {
				t.Errorf("%s: last save at %d, %d saves; want at least %d, %d saves", backup.name, saved, saves, began, i+1)
			}
			client.Expect("#"+strconv.FormatInt(saved, 10), "LASTSAVE")
			expectMatch(client, "rdb_changes_since_last_save:0\r", "INFO persistence")
		}

		saved, dir := client.Do("LASTSAVE"), filepath.Join(c.Dir(), "h2")
		if err := errors.Join(os.RemoveAll(dir), os.WriteFile(dir, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		expectPrefix(t, trustedClient(c, 2).Do("LATERAL.ARCHIVE", `{"action":"backup"}`), "-ERR")
		expectMatch(client, "rdb_last_bgsave_status:err", "INFO persistence")
		client.Expect(saved, "LASTSAVE")
	})
}

// A backup must not advance LASTSAVE during BGSAVE, or a script that waits for LASTSAVE would pick up the old
// dump.rdb.
func TestBackupDoesNotAdvanceLastSaveDuringASave(t *testing.T) {
	proceed := make(chan chan struct{}, 1)
	slowSnapshots := func(_ int, config *resp.Config) {
		status := config.Status
		config.Status = func() cache.Status {
			select {
			case gate := <-proceed:
				<-gate
			default:
			}
			return status()
		}
	}
	cluster.Run(t, cluster.Options{Hosts: 1, ConfigureServer: slowSnapshots}, func(c *cluster.Cluster) {
		client, saving, gate := c.Client(1), c.Client(1), make(chan struct{})
		before := client.Do("LASTSAVE")
		time.Sleep(time.Minute)
		proceed <- gate
		saving.Send("BGSAVE")
		time.Sleep(time.Second)
		trustedClient(c, 1).Do("LATERAL.ARCHIVE", `{"action":"backup"}`)
		client.Expect(before, "LASTSAVE")
		close(gate)
		saving.Receive()
		synctest.Wait()
		if client.Do("LASTSAVE") == before {
			t.Error("BGSAVE has not advanced LASTSAVE")
		}
	})
}

// A nodeLimit reports the memory limit of a node to its server.
type nodeLimit struct {
	resp.MemoryLimit
	status func() cache.Status
}

func (l nodeLimit) Status() cache.MemoryStatus { return l.status().Memory }

func TestPeakMemoryFollowsUsedMemory(t *testing.T) {
	limited := func(_ int, config *resp.Config) { config.Limit = nodeLimit{status: config.Status} }
	cluster.Run(t, cluster.Options{Hosts: 1, ConfigureServer: limited}, func(c *cluster.Cluster) {
		client := c.Client(1)
		client.Run("SETRANGE k 1000000 x")
		used := numberIn(client, "memory", "used_memory")
		if peak := numberIn(client, "memory", "used_memory_peak"); peak != used {
			t.Errorf("used_memory has only grown to %d, but its peak is %d", used, peak)
		}
		// The data doubles and shrinks again between two INFO commands.
		client.Run("SETRANGE other 1000000 x")
		time.Sleep(2 * time.Second)
		client.Run("DEL k other")
		peak := numberIn(client, "memory", "used_memory_peak")
		if peak < used*19/10 || peak > used*21/10 {
			t.Errorf("the peak is %d, want about twice %d", peak, used)
		}
		expectMatch(client, "peak.allocated #"+strconv.FormatInt(peak, 10)+" ", "MEMORY STATS")
	})
}

const keysOfCluster = `# Keyspace\r\ndb0:keys=2,expires=1,avg_ttl=\d+\r\ndb3:keys=1,expires=0,avg_ttl=0\r\n\]?$`

func fillTwoDatabases(c *cluster.Cluster) {
	c.Client(1).Run("SET a 1", "SET b 2 EX 9999", "SELECT 3", "SET c 3")
}

func TestInfoOfALightHostDescribesTheCluster(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		fillTwoDatabases(c)
		time.Sleep(time.Minute)
		c.Client(1).Run("SAVE")
		saved, light := c.Client(1).Do("LASTSAVE"), c.Client(3)
		light.Run("MULTI", "INFO keyspace")
		expectMatch(light, keysOfCluster, "EXEC")
		for _, request := range []string{"INFO", "INFO keyspace", "INFO all"} {
			expectMatch(light, keysOfCluster, request)
		}
		expectMatch(light, "rdb_last_save_time:"+saved[1:]+`\r(?s:.*)aof_enabled:1\r`, "INFO persistence")
		light.Expect(saved, "LASTSAVE")
		light.Run("GET a")
		expectMatch(light, "lateral_cached_keys:1\r", "INFO replication")

		// INFO with a section name is always up to date. Plain INFO is refreshed in the background, and needs no round
		// trip.
		light.Run("SELECT 5", "SET d 4")
		expectMatch(light, "db5:keys=1,", "INFO keyspace")
		light.Run("SET e 5")
		time.Sleep(5 * time.Second)
		if info, took := clustertest.Timed(light, "INFO"); took > 0 || !strings.Contains(info, "db5:keys=2,") {
			t.Errorf("INFO took %v, want an immediate reply with db5:keys=2:\n%s", took, info)
		}
	})
}

func TestLightHostNeverListsTooFewDatabases(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		fillTwoDatabases(c)
		c.Stop(3)
		c.Start(3)
		// Plain INFO does not wait, so it lists all databases if the primary cannot be asked yet.
		restarted := c.Client(3)
		expectMatch(restarted, keysOfCluster+`|(?s)db0:.*db3:.*db15:`, "INFO")
		expectMatch(restarted, keysOfCluster, "INFO keyspace")
		expectMatch(restarted, keysOfCluster, "INFO")

		// Without a primary, INFO lists all databases, and INFO keyspace fails as DBSIZE does.
		c.Stop(3)
		c.Partition(1, 3)
		c.Partition(2, 3)
		c.Start(3)
		light := c.Client(3)
		expectMatch(light, `(?s)loading:1\r.*db0:.*db3:.*db15:`, "INFO")
		expectMatch(light, "^-LOADING", "INFO keyspace")
		c.Heal()
		clustertest.AwaitLeases(c)
		expectMatch(light, keysOfCluster, "INFO keyspace")

		// INFO keyspace waits for a failover.
		c.Kill(c.AwaitPrimary())
		expectMatch(light, keysOfCluster, "INFO keyspace")
	})
}
