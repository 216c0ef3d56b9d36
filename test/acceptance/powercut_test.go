// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/lab"
)

// TestKillOfAll kills all hosts under load and restarts them in random order. A ready host must have
// every acknowledged write of the ordered database, and every write of the replicated database that
// was reported as on disk. The page cache survives kill -9, so this test does not cover the loss of
// unsynced writes.
func TestKillOfAll(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		t.Run(fmt.Sprint(hosts, " hosts"), func(t *testing.T) {
			c := &powerCuts{t: t, random: rand.New(rand.NewPCG(1, uint64(hosts))), nodes: newKeepers(t, hosts, "")}
			for db := range c.settled {
				c.settled[db] = keySet{}
			}
			c.startAll()
			for round := range cmp.Or(*restartRounds, lab.Count(3, 100)) {
				c.writeAndKill(round)
				c.startAll()
			}
			t.Logf("%d transactions were acknowledged, %d reported as on disk, and %d restored", c.acked, c.durable, c.restored)
		})
	}
}

type keySet = map[string]bool

// powerCuts holds the hosts of TestKillOfAll, and the record of writes against which their data is checked.
type powerCuts struct {
	t       *testing.T
	random  *rand.Rand
	nodes   []*keeper
	settled [keptDatabases]keySet // the keys that all hosts had after the last start
	writers []*rotator            // the writers since the last start

	acked, durable, restored int
}

// keysPerWriter bounds the data: beyond it a writer deletes a key for each that it creates.
const keysPerWriter = 300

// A rotator writes transactions to one database of a host, one at a time.
type rotator struct {
	name    string // new in each round
	db      int
	acked   atomic.Int64 // transactions
	failed  atomic.Bool
	durable int // acknowledged transactions that all hosts have reported as on disk

	// These fields belong to run until it returns.
	queue []string // keys to delete, the oldest first
	sent  []rotation
	err   error
}

// A rotation is a transaction that creates a key, and deletes another unless that is "".
type rotation struct{ created, deleted string }

// run writes until the first error.
func (w *rotator) run(ctx context.Context, client *redis.Client) {
	defer w.failed.Store(true)
	for w.err == nil {
		r := rotation{created: fmt.Sprint("k:", w.name, ":", len(w.sent))}
		if len(w.queue) >= keysPerWriter {
			r.deleted, w.queue = w.queue[0], w.queue[1:]
		}
		w.queue, w.sent = append(w.queue, r.created), append(w.sent, r)
		tx := client.TxPipeline()
		tx.Set(ctx, r.created, sessionValue(r.created), 0)
		if r.deleted != "" {
			tx.Del(ctx, r.deleted)
		}
		tx.HIncrBy(ctx, "transactions", w.name, 1)
		_, w.err = tx.Exec(ctx)
		if w.err == nil {
			w.acked.Add(1)
		}
	}
}

func (c *powerCuts) writeAndKill(round int) {
	ctx, stop := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	c.writers = nil
	for db, settled := range c.settled {
		old := slices.Sorted(maps.Keys(settled)) // shuffled, so that keys are also deleted by hosts that did not create them
		c.random.Shuffle(len(old), func(i, j int) { old[i], old[j] = old[j], old[i] })
		for i, n := range c.nodes {
			share := old[i*len(old)/len(c.nodes) : (i+1)*len(old)/len(c.nodes)]
			w := &rotator{name: fmt.Sprint(round, "-", i), db: db, queue: slices.Clone(share)}
			c.writers = append(c.writers, w)
			running.Go(func() { w.run(ctx, n.dbs[db]) })
		}
	}
	c.awaitWrites(50 + c.random.IntN(keysPerWriter))
	for _, w := range c.writers {
		w.durable = int(w.acked.Load())
	}
	awaitDisks(c.t, c.nodes...)
	c.awaitWrites(c.random.IntN(100)) // vary the moment of the kill
	for _, i := range c.random.Perm(len(c.nodes)) {
		c.nodes[i].Proc.Signal(syscall.SIGKILL)
	}
	for _, n := range c.nodes {
		n.AwaitExit()
	}
}

// awaitWrites waits until each writer has had more transactions acknowledged.
func (c *powerCuts) awaitWrites(more int) {
	before := make([]int64, len(c.writers))
	for i, w := range c.writers {
		before[i] = w.acked.Load()
	}
	for i, w := range c.writers {
		lab.Eventually(c.t, lab.MaxWait, func() error {
			if w.failed.Load() {
				c.t.Fatalf("writer %s of database %d has failed before the kill: %v", w.name, w.db, w.err)
			}
			if w.acked.Load() < before[i]+int64(more) {
				return fmt.Errorf("writer %s of database %d is stuck", w.name, w.db)
			}
			return nil
		})
	}
}

// startAll starts the hosts in random order and checks their data.
func (c *powerCuts) startAll() {
	order := c.random.Perm(len(c.nodes))
	for position, i := range order {
		c.nodes[i].start()
		comesLate := c.random.IntN(2) == 0
		if position == 0 && comesLate && c.writers != nil {
			c.nodes[i].awaitWaiting()
		}
	}
	for _, i := range order {
		c.nodes[i].AwaitReady()
		for db := range c.settled {
			if err := c.check(db, c.read(c.nodes[i], db)); err != nil {
				c.t.Fatalf("%s, database %d, started in the order %v: %v", c.nodes[i].Name, db, order, err)
			}
		}
	}
	c.nodes[0].Lateral("mesh", "--wait", "1m", "--nodes", strconv.Itoa(len(c.nodes)))
	for db := range c.settled {
		c.settle(db)
	}
}

// contents is the data read from one database on one host.
type contents struct {
	keys         keySet
	transactions map[string]int // by writer
}

func (c *powerCuts) read(n *keeper, db int) contents {
	ctx, got := c.t.Context(), contents{keySet{}, map[string]int{}}
	keys, err := n.dbs[db].Keys(ctx, "k:*").Result()
	must(c.t, err)
	for batch := range slices.Chunk(keys, 500) {
		values, err := n.dbs[db].MGet(ctx, batch...).Result()
		must(c.t, err)
		for i, key := range batch {
			if values[i] != sessionValue(key) {
				c.t.Fatalf("%s has %q in %s", n.Name, values[i], key)
			}
			got.keys[key] = true
		}
	}
	counts, err := n.dbs[db].HGetAll(ctx, "transactions").Result()
	must(c.t, err)
	for name, text := range counts {
		got.transactions[name], err = strconv.Atoi(text)
		must(c.t, err)
	}
	return got
}

// check verifies that a database has all durable transactions and none that was never sent. In an
// ordered database, the keys must match each writer's transaction counter exactly.
func (c *powerCuts) check(db int, got contents) error {
	required, allowed := maps.Clone(c.settled[db]), maps.Clone(c.settled[db])
	for _, w := range c.writers {
		if w.db != db {
			continue
		}
		count := got.transactions[w.name]
		if count < w.durable || count > len(w.sent) {
			return fmt.Errorf("it has %d transactions of %s; %d were on disk, and %d were sent", count, w.name, w.durable, len(w.sent))
		}
		if acked := int(w.acked.Load()); db == orderedDB && count < acked {
			return fmt.Errorf("it has %d transactions of %s, and %d were answered", count, w.name, acked)
		}
		certain, possible := w.sent[:w.durable], w.sent
		if db == orderedDB {
			certain, possible = w.sent[:count], w.sent[:count]
		}
		for _, r := range possible {
			allowed[r.created] = true
		}
		for _, r := range certain {
			required[r.created] = true
			delete(allowed, r.deleted)
		}
		for _, r := range possible {
			delete(required, r.deleted)
		}
	}
	return errors.Join(beyond("are lost", required, got.keys), beyond("have come back, or are a part of a transaction", got.keys, allowed))
}

// beyond returns an error if a has keys that b lacks. The error lists up to ten of them.
func beyond(what string, a, b keySet) error {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(a)), func(key string) bool { return b[key] })
	if len(keys) == 0 {
		return nil
	}
	return fmt.Errorf("%d keys %s: %s", len(keys), what, strings.Join(keys[:min(len(keys), 10)], " "))
}

// settle waits until all hosts are equal, and records their keys as the baseline for the next round.
func (c *powerCuts) settle(db int) {
	var first contents
	lab.Eventually(c.t, lab.MaxWait, func() error {
		first = c.read(c.nodes[0], db)
		for _, n := range c.nodes[1:] {
			other := c.read(n, db)
			if !maps.Equal(first.keys, other.keys) || !maps.Equal(first.transactions, other.transactions) {
				return fmt.Errorf("database %d differs between %s and %s", db, c.nodes[0].Name, n.Name)
			}
		}
		return nil
	})
	must(c.t, c.check(db, first))
	c.settled[db] = first.keys
	for _, w := range c.writers {
		if w.db == db {
			c.acked += int(w.acked.Load())
			c.durable += w.durable
			c.restored += first.transactions[w.name]
		}
	}
}

// awaitDisks waits until each node reports that all its changes from before the call are on its disk.
func awaitDisks(t *testing.T, nodes ...*keeper) {
	t.Helper()
	mark := time.Now()
	for _, n := range nodes {
		lab.Eventually(t, lab.MaxWait, func() error {
			asked := time.Now()
			st, err := n.HTTP.Status(t.Context())
			if err == nil && asked.Add(-st.Persistence.Behind).Before(mark) {
				return fmt.Errorf("the disk of %s is %v behind", n.Name, st.Persistence.Behind)
			}
			return err
		})
	}
}
