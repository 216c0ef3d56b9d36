// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/db/backing"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/respconn"
)

func TestOnAndOffWhileClientsWork(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.Client(2).Run(everyType...)
		r.Client(1).Run("SELECT 5", "SET far v")
		counter, queue := r.Client(1), r.Client(2)
		stop := meanwhile(func(i int) {
			counter.Expect(fmt.Sprint("#", i+1), "INCR", "n")
			queue.Expect(fmt.Sprint("#", i/50+1), "RPUSH", fmt.Sprint("queue", i%50), "job")
		})
		time.Sleep(300 * time.Millisecond)
		r.turnOn()
		steps := stop()
		writePages(r.Client(2), pages)
		r.expectRefusal(offRequest, "can hold")

		r.Boot(3) // this host's configuration does not mention the tier
		r.Stop(1)
		r.Stop(2)
		expectPages(r.Client(3), pages)
		r.expectRefusal(offRequest, "not an in-sync replica")
		r.Boot(1, 2)
		r.AwaitPrimary()
		total := fmt.Sprint("#", pages+typedKeys+51)
		r.Client(1).Expect(total, "DBSIZE")

		r.setMemory(largeMemory)
		counter, queue = r.Client(1), r.Client(2)
		stop = meanwhile(func(i int) {
			i += steps
			counter.Expect(fmt.Sprint("#", i+1), "INCR", "n")
			queue.Expect(fmt.Sprint("#", i/50+1), "RPUSH", fmt.Sprint("queue", i%50), "job")
		})
		r.turn(offRequest, backing.Off)
		stop()
		for host := range r.Nodes {
			r.Partition(host, tierHost)
		}
		for host, n := range r.Nodes {
			conn := r.Client(host)
			conn.Expect(total, "DBSIZE")
			expectPages(conn, pages)
			expectEveryType(conn)
			conn.Run("SELECT 5")
			conn.Expect("v", "GET", "far")
			if strings.Contains(n.Log(), "differs") {
				t.Errorf("h%d logged that its data differs", host)
			}
		}
		if v, err := r.Nodes[1].Verify(context.Background(), "RespDB0", false); err != nil || v.Verdict != cache.Equal {
			t.Errorf("Verify = %+v, %v; want equal replicas", v, err)
		}
		r.PowerFail(1, 2, 3)
		r.Boot(1, 2, 3)
		expectPages(r.Client(2), pages)
	})
}

func TestTierOffSendsNoEventsAndSurvivesFailover(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		writePages(r.Client(1), pages)
		r.setMemory(largeMemory)
		r.Client(1).Run("CONFIG SET notify-keyspace-events EA")
		events := r.Client(2)
		events.Do("PSUBSCRIBE", "__keyevent@0__:*")
		report := r.ask(2, offRequest)
		for ; report.Keys < pages/2; report = r.ask(2, backing.Request{Action: backing.Show}) {
			time.Sleep(time.Millisecond)
		}
		r.Kill(1)
		time.Sleep(5 * time.Second)
		if report := r.ask(2, backing.Request{Action: backing.Show}); report.Stage != backing.Returning || !strings.Contains(report.Waiting, "h1") {
			t.Errorf("tier report = %+v, want stage Returning, waiting for h1", report)
		}
		r.Boot(1)
		r.awaitStage(backing.Off)
		r.Partition(1, tierHost)
		expectPages(r.Client(1), pages)
		r.Client(1).Run("SET last v")
		if event := events.Receive(); !strings.HasSuffix(event, "set last]") {
			t.Errorf("the first event is %.100s, want the SET of last", event)
		}
	})
}

func TestListingsOutlastTheTier(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		r.Client(1).Run("SET only v")
		r.setTierDelay(1, 100*time.Millisecond) // so that a listing is in progress when the backing tier is disabled
		for request, want := range map[string]string{"KEYS *": "[only]", "DBSIZE": "#1", "SCAN 0 COUNT 1000": "[0 [only]]", "RANDOMKEY": "only"} {
			for range 2 {
				conn := r.Client(1)
				defer meanwhile(func(int) { conn.Expect(want, strings.Fields(request)...) })()
				time.Sleep(100 * time.Millisecond)
			}
		}
		r.turn(offRequest, backing.Off)
	})
}

func TestTierOffIsCancelledWithoutFreeMemory(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		writePages(r.Client(1), pages)
		r.setMemory(largeMemory)
		r.ask(1, offRequest)
		r.setMemory(smallMemory)
		r.awaitStage(backing.On)
		if report := r.ask(1, backing.Request{Action: backing.Show}); !strings.Contains(report.Undone, "do not fit") {
			t.Errorf("tier report = %+v, want tier off undone because the keys do not fit", report)
		}
		expectPages(r.Client(2), pages)
	})
}

func TestCopyingWaitsForEveryHost(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		conn := r.Client(2)
		conn.Run(everyType...)
		r.Partition(2, tierHost)
		r.ask(2, onRequest(r.server))
		time.Sleep(3 * time.Second)
		if report := r.ask(2, backing.Request{Action: backing.Show}); report.Stage != backing.Copying || report.Keys != typedKeys || !strings.Contains(report.Waiting, "h2") {
			t.Errorf("tier report = %+v, want all keys copied, waiting for h2", report)
		}
		conn.Expect(fmt.Sprint("#", typedKeys), "DBSIZE")
		r.Partition(1, tierHost)
		r.turn(offRequest, backing.Off)
		expectEveryType(conn)
		conn.Run("SET k v")
	})
}

//ci:race
func TestKeysOfOtherClustersNeedAChoice(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		conn := r.Client(2)
		conn.Run("SET gone v")
		r.turnOn()
		_, other := r.StartTier(tierHost+1, 1)
		r.expectRefusal(onRequest(other), "lacks its keys")
		r.turn(offRequest, backing.Off)
		conn.Run("DEL gone")
		request := onRequest(r.server)
		r.expectRefusal(request, "has keys with the prefix")
		for _, merges := range []bool{true, false} {
			request.Merge, request.Replace = merges, !merges
			r.turn(request, backing.On)
			conn.Expect(map[bool]string{true: "v", false: "nil"}[merges], "GET", "gone")
			r.turn(offRequest, backing.Off)
			conn.Run("DEL gone")
		}
		r.expectRefusal(onRequest("198.51.100.9:1"), "cannot reach")
	})
}

const tierLine = "jcs.auxiliary.VC.attributes.FailoverServers=198.51.100.9:6379\n"

// A host that has lost its disk still reads a key from Valkey, although it has no record of the key's
// database.
func TestFirstReadOfADatabaseAsksTheTier(t *testing.T) {
	run(t, cluster.Options{File: cluster.Same(invitation.Regions + tierLine), Hosts: 1}, func(r rig) {
		time.Sleep(3 * time.Second) // until the host has reached the server
		r.Client(1).Run("SELECT 5", "SET k v")
		r.Stop(1)
		r.Reinstall(1)
		r.Boot(1)
		conn := r.Client(1)
		conn.Run("SELECT 5")
		conn.Expect("v", "GET", "k")
	})
}

func TestTierOfAFileIsInherited(t *testing.T) {
	run(t, cluster.Options{File: cluster.Same(invitation.Regions + tierLine)}, func(r rig) {
		time.Sleep(3 * time.Second) // until the hosts have reached the server
		writePages(r.Client(2), pages)
		r.File = nil
		r.Boot(3)
		expectPages(r.Client(3), pages)
		r.Stop(1)
		r.Stop(2)
		expectPages(r.Client(3), pages)
	})
}

func TestHostWithAnotherTierDoesNotReplicate(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.Client(1).Run("SET k v")
		r.File = cluster.Same(invitation.Regions + tierLine)
		r.Start(3)
		time.Sleep(10 * time.Second)
		if err := r.Nodes[3].Ready(); err == nil || !strings.Contains(err.Error(), "a different tier") {
			t.Errorf("Ready = %v, want an error about a different tier", err)
		}
		r.Client(3).Expect("v", "GET", "k")
		r.turnOn()
		r.AwaitReady(3)
	})
}

func TestLightHostWithATier(t *testing.T) {
	run(t, cluster.Options{Light: 3}, func(r rig) {
		r.Boot(3)
		r.turnOn()
		writePages(r.Client(3), pages)
		expectPages(r.Client(3), pages)
		r.Client(3).Expect(fmt.Sprint("#", pages), "DBSIZE")
	})
}

func TestLightHostLearnsOfMergedKeys(t *testing.T) {
	run(t, cluster.Options{Light: 3}, func(r rig) {
		r.Boot(3)
		light := r.Client(3)
		light.Run("SET gone v")
		r.turnOn()
		r.turn(offRequest, backing.Off)
		light.Run("DEL gone")
		time.Sleep(3 * time.Second) // wait for the lease that lets host 3 serve reads from its cache
		light.Expect("nil", "GET", "gone")
		before := time.Now()
		light.Expect("nil", "GET", "gone")
		if took := time.Since(before); took > 0 {
			t.Fatalf("the second read was not local: it took %v", took)
		}
		request := onRequest(r.server)
		request.Merge = true
		r.turn(request, backing.On)
		light.Expect("v", "GET", "gone")
	})
}

func TestLightHostInvalidatesAKeyThatExpiresInTheTier(t *testing.T) {
	runWithFewKeys(t, func(r rig) {
		r.Boot(3)
		r.Client(1).Run("SET k v EX 30")
		reader := r.Client(3)
		reader.Run("HELLO 3", "CLIENT TRACKING ON", "GET k")
		evictAll(r.Client(1))
		time.Sleep(time.Minute)
		reader.Expect(">invalidate [k]<", "PING")
	})
}

// Enabling or disabling the backing tier changes how key versions are represented. An earlier WATCH must still
// abort EXEC if, and only if, the key was modified.
func TestWatchOutlastsTurningTheTier(t *testing.T) {
	run(t, cluster.Options{Light: 3}, func(r rig) {
		r.Boot(3)
		type watcher struct {
			conn       *respconn.Conn
			name, want string
		}
		for _, turn := range []func(){r.turnOn, func() { r.turn(offRequest, backing.Off) }} {
			var watchers []watcher
			var changes []string
			for host := 1; host <= 3; host++ {
				for i, create := range []string{"SET %s v", "HSET %s f v", "EXISTS %s"} {
					for j, change := range []string{"", "DEL %s", "SET %s other"} {
						key := fmt.Sprintf("watched%d%d%d", host, i, j)
						r.Client(1).Run("DEL "+key, fmt.Sprintf(create, key), "EXPIRE "+key+" 9000")
						w := watcher{r.Client(host), fmt.Sprintf("h%d, %q and then %q", host, create, change), "[OK]"}
						w.conn.Run("WATCH " + key)
						if removesNothing := i == 2 && j == 1; change != "" && !removesNothing {
							w.want, changes = "nil", append(changes, fmt.Sprintf(change, key))
						}
						watchers = append(watchers, w)
					}
				}
			}
			turn()
			time.Sleep(time.Second)
			r.Client(1).Run(changes...)
			for _, w := range watchers {
				w.conn.Run("MULTI", "SET result v")
				if got := w.conn.Do("EXEC"); got != w.want {
					t.Errorf("%s: EXEC gives %s, want %s", w.name, got, w.want)
				}
			}
		}
	})
}
