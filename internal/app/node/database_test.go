// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/db"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/cluster"
)

func database0(c *cluster.Cluster, host int) *node.Region {
	s, err := c.Nodes[host].Store("RespDB0")
	if err != nil {
		c.T.Fatal(err)
	}
	return node.OfStore(s)
}

// halfway leaves a transaction unfinished on the primary, as a slow script does. undo rolls it back.
func halfway(c *cluster.Cluster, host int) (undo func()) {
	n, d := node.OfNode(c.Nodes[host].Node), database0(c, host).Database()
	gate, by := n.Replicator().CommandLock(), &db.Writer{Now: n.Now(), InTx: true}
	gate.Lock()
	gate.Prolong(func() bool { return false })
	d.Apply(by, &cache.Command{Op: cache.Put, Key: "changed", Value: cache.Value{Bytes: "part"}})
	d.Apply(by, &cache.Command{Op: cache.Put, Key: "added", Value: cache.Value{Bytes: "part"}})
	d.Apply(by, &cache.Command{Op: cache.Remove, Key: "removed"})
	return func() {
		gate.Shorten()
		d.Tx().Rollback(n.Now())
		gate.Unlock()
	}
}

func TestGoReadsSeeNoPartOfATransaction(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary, ctx := c.AwaitPrimary(), c.T.Context()
		c.Client(primary).Run("MSET changed whole removed whole other whole")
		r, err := lateral.In(c.Nodes[primary].Node, "RespDB0", lateral.Text)
		if err != nil {
			t.Fatal(err)
		}
		get := func(key string) string {
			value, _, err := r.Get(ctx, key)
			return fmt.Sprint(value, err)
		}
		inMemory := func(key string) string {
			e, _ := database0(c, primary).Get(node.OfNode(c.Nodes[primary].Node).Now(), key)
			return e.Value.Bytes
		}
		reads := []struct {
			read func() string
			want string
		}{
			{func() string { return get("changed") }, "whole<nil>"},
			{func() string { return get("removed") }, "whole<nil>"},
			{func() string { return get("added") }, "<nil>"},
			{func() string { return inMemory("changed") }, "whole"},
			{func() string { return fmt.Sprint(slices.Sorted(r.Keys())) }, "[changed other removed]"},
		}
		undo, results := halfway(c, primary), make([]string, len(reads))
		for i, x := range reads {
			go func() { results[i] = x.read() }()
		}
		synctest.Wait()
		if got := get("other"); got != "whole<nil>" {
			t.Errorf("a key that the transaction has not written is %s", got)
		}
		undo()
		synctest.Wait()
		for i, x := range reads {
			if results[i] != x.want {
				t.Errorf("read %d has %q, want %q", i, results[i], x.want)
			}
		}
	})
}

//ci:race
func TestSnapshotHasNoPartOfATransaction(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) {
		c.Client(1).Run("MSET changed whole removed whole")
		undo := halfway(c, 1)
		node.OfNode(c.Nodes[1].Node).Compact()
		time.Sleep(2 * time.Second)
		undo()
		time.Sleep(2 * time.Second)
		if c.Nodes[1].Status().Persistence.Snapshots == 0 {
			t.Fatal("no snapshot was written")
		}
		c.PowerFail(1)
		c.Boot(1)
		c.Client(1).Expect("[whole whole nil]", "MGET", "changed", "removed", "added")
	})
}

// Key events are generated, and their metadata is added to the replication log, only while a subscriber or a tracking
// client needs them.
func TestWatchersEnd(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary, replica := c.AwaitPrimary(), c.Replicas()[0]
		client := c.Client(replica)
		for _, step := range []struct {
			request string
			want    store.Interest
			notes   bool
		}{
			{"HELLO 3", store.None, false},
			{"CONFIG SET notify-keyspace-events KEA", store.PromptExpiry, false},
			{"PSUBSCRIBE news.*", store.PromptExpiry, false},
			{"SSUBSCRIBE __keyspace@0__:k", store.PromptExpiry, false},
			{"PSUBSCRIBE *:k", store.Keys, true},
			{"PUNSUBSCRIBE *:k", store.PromptExpiry, false},
			{"SUBSCRIBE __keyevent@0__:expired", store.Keys, true},
			{"CONFIG SET notify-keyspace-events Ex", store.Losses, false},
			{"CLIENT TRACKING ON", store.Keys, false},
			{"CLIENT TRACKING ON NOLOOP", store.Keys, true},
			{"CLIENT TRACKING OFF", store.Losses, false},
			{"CONFIG SET notify-keyspace-events KEA", store.Keys, true},
			{"CONFIG SET notify-keyspace-events A", store.None, false},
			{"CLIENT TRACKING ON BCAST NOLOOP", store.Keys, true},
			{"QUIT", store.None, false},
		} {
			client.Run(step.request)
			time.Sleep(2 * time.Second)
			watchers := database0(c, replica).Keys.Table.Watchers()
			if !watchers.Want(step.want) || watchers.Want(step.want+1) {
				t.Errorf("after %s the interest is not %d", step.request, step.want)
			}
			if got := node.OfNode(c.Nodes[primary].Node).Replicator().Notes.NotesWanted(); got != step.notes {
				t.Errorf("after %s the log has notes: %t", step.request, got)
			}
		}
	})
}

func TestDigestOfADatabaseIsKeptOnlyOnDemand(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(c.Replicas()[0])
		counting := func() (hosts int) {
			for host := range c.Nodes {
				if database0(c, host).Replica.Layer() != nil {
					hosts++
				}
			}
			return hosts
		}
		for round := range 2 {
			client.Run(fmt.Sprint("RPUSH list ", round), "INCR n", "EXPIRE n 1000")
			time.Sleep(time.Minute)
			if hosts := counting(); hosts != 0 {
				t.Errorf("%d hosts keep a digest that was not asked for", hosts)
			}
			for range 2 { // the second Verify reuses the digests that the first built
				v, err := c.Nodes[1].Verify(c.T.Context(), "RespDB0", false)
				if err != nil || v.Verdict != cache.Equal || counting() != 2 {
					t.Errorf("the verdict is %v (%v), and %d hosts have a digest", v.Verdict, err, counting())
				}
				client.Run("RPUSH list x", "DEL n")
			}
		}
	})
}

// No write of a Go program or of the HTTP API can make the hosts of a database differ.
func TestDatabaseHoldsNoValueOfOneHost(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		for _, host := range c.Running() {
			do := func(command cache.Command) error {
				command.Region, command.Key = "RespDB0", "k"
				_, err := c.Nodes[host].Do(c.T.Context(), command)
				return err
			}
			value := fmt.Sprint("of host ", host)
			if err := do(cache.Command{Op: cache.Put, Value: cache.Value{Bytes: value}, Attr: &cache.Attributes{Eternal: true}}); err != nil {
				t.Fatal(err)
			}
			for _, refused := range []cache.Command{{Op: cache.Put, Origin: cache.LocalOnly}, {Op: cache.Remove, Origin: cache.LocalOnly},
				{Op: cache.Put, Stamp: cache.StampAt(time.Now().UnixMilli()+1, 7)}} {
				if err := do(refused); !errors.Is(err, errors.ErrUnsupported) {
					t.Errorf("%s with origin %v and stamp %v on host %d = %v, want ErrUnsupported", refused.Op, refused.Origin, refused.Stamp, host, err)
				}
			}
			for _, reader := range c.Running() {
				c.Client(reader).Expect(value, "GET", "k")
			}
		}
	})
}
