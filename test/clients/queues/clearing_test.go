// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package queues

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

const (
	smallHostMiB  = 64
	smallPassword = "correct-horse-battery"
)

// startSmallHosts starts two hosts with little memory and a password. It returns the cluster, the
// replica and an authenticated client of the replica.
func startSmallHosts(t *testing.T) (*process.Cluster, *process.Host, *respconn.Conn) {
	lab.Long(t)
	c := process.Start(t, process.Options{})
	replica := c.After(c.AwaitPrimary())
	for _, h := range c.Hosts {
		h.Client().Run(fmt.Sprintf("CONFIG SET maxmemory %dmb", smallHostMiB))
	}
	replica.Type("echo " + smallPassword + " | lateral config set requirepass -")
	client := replica.Client()
	client.Expect("OK", "AUTH", smallPassword)
	return c, replica, client
}

// numberAfter returns the number that follows a label in a text.
func numberAfter(t testing.TB, text, label string) (n int) {
	t.Helper()
	_, rest, _ := strings.Cut(text, label)
	_, err := fmt.Sscan(rest, &n)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func infoNumber(client *respconn.Conn, field string) int {
	return numberAfter(client.T, client.Do("INFO"), "\n"+field+":")
}

// fillWithSessions writes until a key is evicted or a write is refused.
func fillWithSessions(client *respconn.Conn) {
	const batch = 20
	before, value := infoNumber(client, "evicted_keys"), strings.Repeat("s", 2000)
	for from, full := 0, false; !full && from < smallHostMiB<<10; from += batch {
		for i := range batch {
			client.Send("SET", fmt.Sprint("session:", from+i), value, "EX", "3600")
		}
		for range batch {
			full = client.Receive() != "OK" || full
		}
		full = full || infoNumber(client, "evicted_keys") > before
	}
}

// Real libraries can delete their data on a host at maxmemory without evicting any session.
func TestQueuesAreClearedOnFullHosts(t *testing.T) {
	_, replica, client := startSmallHosts(t)
	packages, source := queuePaths(t)
	count := func(pattern string) string {
		return client.Do("EVAL_RO", "return #redis.call('keys', ARGV[1])", "0", pattern)
	}
	for _, policy := range []string{"noeviction", "volatile-lru"} {
		for _, library := range []struct{ program, file, keys string }{
			{"node", "clear.js", "bull:jobs:[0-9w]*"},
			{"/usr/bin/ruby", "clear.rb", "[qs][uc]*"},
			{"php", "clear.php", "app:block*"},
		} {
			run := func(role string) {
				awaitSuccess(t, replica.Start("env", "PASSWORD="+smallPassword, "NODE_PATH="+packages+"/node/node_modules",
					library.program, source+"/"+library.file, role))
			}
			client.Run("FLUSHALL", "CONFIG SET maxmemory-policy "+policy)
			run("fill")
			fillWithSessions(client)
			if percent := infoNumber(client, "used_memory") * 100 / (smallHostMiB << 20); percent < 95 || percent > 102 {
				t.Errorf("%s, %s: a full host has used_memory at %d %% of maxmemory", policy, library.file, percent)
			}
			if policy != "noeviction" { // free some memory, because the library's writes on connecting could legitimately evict
				client.Do("EVAL", "local all = redis.call('keys', 'session:*') for i = 1, 100 do redis.call('del', all[i]) end", "0")
			}
			sessions, before := count("session:*"), count(library.keys)
			run("clear")
			if kept, left := count("session:*"), count(library.keys); kept != sessions || left != "#0" || before == "#0" {
				t.Errorf("%s, %s: %s of %s sessions are kept, and %s of its %s keys", policy, library.file, kept, sessions, left, before)
			}
			client.Expect("OK", "SET", "afterwards", "1")
		}
	}
}

func TestScriptBorrowsMemoryUpToTheBound(t *testing.T) {
	c, replica, client := startSmallHosts(t)
	status := func(field string) int {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.After(replica).Proc.PID))
		if err != nil {
			t.Fatal(err)
		}
		return numberAfter(t, string(text), field+":")
	}
	if status("THP_enabled") != 0 {
		t.Error("the kernel may fill the holes of the heap with huge pages")
	}
	if used := infoNumber(client, "used_memory"); used > 1<<20 {
		t.Errorf("an empty host has a used_memory of %d", used)
	}
	fillWithSessions(client)
	const script = "local all = {} for i = 1, ARGV[1] * 100 do all[i] = string.rep('x', 10000) end return #all"
	client.Expect("#10000", "EVAL", script, "0", "100")
	if reply := client.Do("EVAL", script, "0", "1000"); !strings.HasPrefix(reply, "-OOM") {
		t.Errorf("a script of a gigabyte: %s, want OOM", reply)
	}
	if peak := status("VmHWM") >> 10; peak > 3*smallHostMiB+256 {
		t.Errorf("the process has had %d MiB", peak)
	}
	lab.Eventually(t, lab.MaxWait, func() error {
		if resident := status("VmRSS") >> 10; resident > smallHostMiB*11/10 {
			return fmt.Errorf("the process keeps %d MiB", resident)
		}
		return nil
	})
}
