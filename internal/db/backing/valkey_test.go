// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing_test

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/db/backing"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
)

// A real Valkey Cluster holds ten times a host's memory, and no key is lost through resharding, failovers,
// restarts and a restore.
func TestValkeyCluster(t *testing.T) {
	const count = 10 * smallMemory / pageSize
	servers := redistest.Valkey9.Cluster(t, 3, true, "--cluster-node-timeout", "5000")
	r := rig{cluster.New(t, cluster.Options{ConfigureNode: small}), servers[0].Addr(), nil}
	r.Boot(1)
	r.Boot(2)
	r.Client(2).Run(everyType...)
	r.turn(asManualUser(servers), backing.On)
	writePages(r.Client(2), count)
	expectAll := func(host int) {
		t.Helper()
		conn := r.Client(host)
		conn.Until("#"+strconv.Itoa(count+typedKeys), "DBSIZE")
		expectPages(conn, count)
		expectEveryType(conn)
	}

	r.disturbQueue(servers)
	r.Boot(3)
	r.Stop(1)
	r.Restart(2)
	expectAll(3)

	servers[0].Until("its replica has all", func() bool { return servers[0].CLI("DBSIZE") == servers[3].CLI("DBSIZE") })
	servers[0].Kill()
	servers[3].Until("it is a master", func() bool { return strings.Contains(servers[3].CLI("ROLE"), "master") })
	expectAll(2)

	if loss := r.Nodes[2].Status().Order.TierLoss; loss != "" {
		t.Errorf("unexpected tier loss: %s", loss)
	}
	file, _ := r.backUp(3)
	r.Client(2).Run("FLUSHALL")
	r.restore(2, file)
	expectAll(2)

	r.Boot(1)
	r.AwaitPrimary()
	r.beginSettingMemory(largeMemory)
	lab.Eventually(t, time.Minute, func() error { // retry until the primary knows the other hosts' new memory limits
		if refusal := r.ask(1, offRequest).Refusal; refusal != "" {
			return errors.New(refusal)
		}
		return nil
	})
	r.awaitStage(backing.Off)
	for _, s := range servers[1:] {
		s.Kill()
	}
	expectAll(1)
}

// asManualUser creates the ACL user that the manual recommends, and returns a tier on request with its credentials.
func asManualUser(servers []*redistest.Server) backing.Request {
	for _, s := range servers {
		s.CLI(strings.Fields("ACL SETUSER lateral on >secret ~lateral:* -@all " + masters.Permissions())...)
	}
	request := onRequest(servers[0].Addr())
	request.Server.UserName, request.Server.Password = "lateral", "secret"
	return request
}

// workOnQueues pushes and pops jobs on every host until stop is called, evicting each queue before it is used. Every
// job must be popped once and in order. With mayRefuse, commands that fail with a tier error are retried.
func (r rig) workOnQueues(mayRefuse bool) (stop func()) {
	const queues = 500
	var stops []func()
	for host := range r.Nodes {
		conn := r.Client(host)
		persist := func(request ...string) string {
			for {
				conn.SetDeadline(time.Now().Add(lab.MaxWait))
				if reply := conn.Do(request...); !mayRefuse || !strings.Contains(reply, "remote tier") { // a command refused with this error had no effect, so it is safe to retry
					return reply
				}
			}
		}
		queue := func(i int) string { return fmt.Sprint("jobs", host, "-", i%queues) }
		pop := func(i int) {
			if job := persist("LPOP", queue(i)); job != fmt.Sprint(i) {
				r.T.Errorf("h%d: job %s, want %d", host, job, i)
			}
		}
		stopPushing := meanwhile(func(i int) {
			r.evict(1, queue(i))
			r.evict(2, queue(i))
			persist("RPUSH", queue(i), fmt.Sprint(i))
			if i >= queues {
				pop(i - queues)
			}
		})
		stops = append(stops, func() {
			pushed := stopPushing()
			for i := max(pushed-queues, 0); i < pushed; i++ {
				pop(i)
			}
			r.T.Logf("h%d has done %d jobs", host, pushed)
		})
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// disturbQueue reshards Valkey, fails it over, kills a master and moves the primary, while both hosts work on queues.
func (r rig) disturbQueue(servers []*redistest.Server) {
	defer r.workOnQueues(true)()
	promoted := func(s *redistest.Server) {
		s.Until("it is a master", func() bool { return isMaster(s) })
	}
	for _, step := range []func(){
		func() {
			servers[1].CLI("--cluster", "reshard", servers[1].Addr(), "--cluster-from", servers[1].CLI("CLUSTER", "MYID"),
				"--cluster-to", servers[2].CLI("CLUSTER", "MYID"), "--cluster-slots", "1000", "--cluster-yes")
		},
		func() {
			servers[4].CLI("CLUSTER", "FAILOVER")
			promoted(servers[4])
		},
		func() {
			r.awaitWatermarks() // otherwise a crash so soon after resharding is reported as a possible loss
			servers[2].Kill()
			promoted(servers[5])
		},
	} {
		var moving sync.WaitGroup
		moving.Go(func() {
			lab.Eventually(r.T, time.Minute, func() error {
				_, err := node.OfNode(r.Nodes[1].Node).Replicator().Failovers.Failover(r.T.Context(), 0)
				return err
			})
		})
		step()
		moving.Wait()
	}
	if stats := servers[1].CLI("INFO", "commandstats"); !strings.Contains(stats, "cmdstat_migrate") {
		r.T.Error("no key has moved")
	}
}

// awaitWatermarks runs the primary's check for lost Valkey data three times: to notice a slot migration, to
// record the progress after it, and to log that record.
func (r rig) awaitWatermarks() {
	for range 3 {
		lab.Eventually(r.T, time.Minute, func() (err error) {
			for _, n := range r.Nodes { // try each host, because only the primary can run the check
				opened, _ := n.Store("RespDB0")
				d := node.OfStore(opened).Local.Backing()
				err = errors.Join(d.Tier().Verify(r.T.Context()), d.Confirm(r.T.Context()))
				if err == nil {
					break
				}
			}
			return err
		})
	}
}

// A SCAN returns every key even if the tier is turned on or off midway. The test needs real servers, because Lateral's
// cursors have more bits than Valkey's.
func TestScanOutlastsTheTier(t *testing.T) {
	const count = 500
	servers := redistest.Valkey9.Cluster(t, 3, false)
	r := rig{cluster.New(t, cluster.Options{}), servers[0].Addr(), nil}
	r.Boot(1)
	r.Boot(2)
	conn := r.Client(2)
	conn.Run(numbered(count, "SET k%d v")...)
	for _, change := range []func(){r.turnOn, func() { r.turn(offRequest, backing.Off) }} {
		seen := map[string]bool{}
		for cursor, calls := "", 0; cursor != "0"; calls++ {
			if calls == 3 {
				change()
			}
			conn.Send("SCAN", cmp.Or(cursor, "0"), "COUNT", "50")
			reply := conn.Reply()
			if len(reply.Items) != 2 || calls > count {
				t.Fatalf("SCAN call %d = %s, want a cursor and keys, and a scan that terminates", calls, reply)
			}
			cursor = reply.Items[0].Text
			for _, key := range reply.Items[1].Items {
				seen[key.Text] = true
			}
		}
		if len(seen) != count {
			t.Errorf("SCAN returned %d distinct keys, want %d", len(seen), count)
		}
	}
}

func TestHostsStartWithoutTheNamedServer(t *testing.T) {
	servers := redistest.Valkey9.Cluster(t, 3, true, "--cluster-node-timeout", "5000")
	named := servers[3] // a replica, so that no failover is needed
	r := rig{cluster.New(t, cluster.Options{}), named.Addr(), nil}
	r.Boot(1)
	r.Boot(2)
	r.turnOn()
	r.Client(2).Run("SET k v")
	named.Kill()
	r.Restart(1)
	r.Restart(2)
	r.Boot(3)
	for host := range r.Nodes {
		r.Client(host).Until("#1", "DBSIZE")
	}
}

func TestTierFollowsSentinel(t *testing.T) {
	master, replica, sentinels := redistest.Sentinel(t, 1, "secret", "watch")
	r := rig{cluster.New(t, cluster.Options{}), sentinels[0].Addr(), nil}
	r.Boot(1)
	request := onRequest(r.server)
	request.Server.MasterName, request.Server.Password = "mymaster", "wrong"
	r.expectRefusal(request, "the Sentinels refuse the login")
	request.Server.MasterName, request.Server.Password = "", "watch"
	r.expectRefusal(request, "is a Sentinel")
	request.Server.MasterName, request.Server.SentinelPassword = "mymaster", "watch"
	r.expectRefusal(request, "WRONGPASS")
	request.Server.Password = "secret"
	r.turn(request, backing.On)
	conn := r.Client(1)
	conn.Run("SET k old")
	master.Kill()
	conn.Until("OK", "SET", "k", "new")
	replica.Until("it has the write", func() bool { return replica.CLI("HVALS", "lateral:RespDB0:k") == "new" })
}
