// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/oneserver"
)

// An application runs commands on one host in TestRestartsInTurn and records the replies. A command
// without a reply counts as not executed, because a clean stop replies to every command that it
// executed.
type application struct {
	t    *testing.T
	unit *unit
	rnd  *rand.Rand

	sessions       [exactDB][]string // the keys written, by database
	counted        [exactDB]int64    // its own counter in each replicated region
	numbers        []int64           // from the counter that all hosts share
	pushed, popped []string

	rounds, interrupted int
	slowest             time.Duration
}

// run sends commands until ctx is cancelled. It reconnects after errors caused by a restart of its own
// host, and fails the test on any other error.
func (a *application) run(ctx context.Context) {
	a.rnd = rand.New(rand.NewPCG(1, uint64(a.unit.Addr.As4()[3])))
	for ctx.Err() == nil {
		epoch := a.unit.epoch.Load()
		err := a.work(ctx)
		if err == nil {
			return
		}
		restarted := epoch%2 == 1 || a.unit.epoch.Load() != epoch
		if !restarted || !oneserver.Excusable(err) {
			a.t.Errorf("%s, the application on %s: %v", time.Now().UTC().Format("15:04:05.000"), a.unit.Name, err)
			return
		}
		a.interrupted++
		time.Sleep(10 * time.Millisecond)
	}
}

// work connects to each database and sends commands until ctx is cancelled or a command fails.
func (a *application) work(ctx context.Context) error {
	dbs := a.unit.connect()
	defer dbs.close()
	commands := context.WithoutCancel(ctx)
	for pace := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-pace {
		epoch, began := a.unit.epoch.Load(), time.Now()
		for db := range exactDB {
			if err := a.useReplicated(commands, dbs[db], db); err != nil {
				return fmt.Errorf("database %d: %w", db, err)
			}
		}
		if err := a.useExact(commands, dbs[exactDB]); err != nil {
			return fmt.Errorf("database %d: %w", exactDB, err)
		}
		a.rounds++
		if epoch%2 == 0 && a.unit.epoch.Load() == epoch {
			a.slowest = max(a.slowest, time.Since(began))
		}
	}
	return nil
}

func (a *application) counter() string { return "counter:" + a.unit.Name }

func (a *application) useReplicated(ctx context.Context, c *redis.Client, db int) error {
	old := []string{sessionKey(a.rnd.IntN(firstSessions/exactDB)*exactDB + db)}
	if own := a.sessions[db]; len(own) > 0 {
		old = append(old, own[len(own)-1])
	}
	for _, key := range old {
		got, err := c.Get(ctx, key).Result()
		if err != nil && err != redis.Nil {
			return fmt.Errorf("GET: %w", err)
		}
		if got != sessionValue(key) {
			return oneserver.Wrong("%s is %q", key, got)
		}
	}
	key := fmt.Sprint("login:", a.unit.Name, ":", len(a.sessions[db]))
	if err := c.Set(ctx, key, sessionValue(key), time.Hour).Err(); err != nil {
		return fmt.Errorf("SET: %w", err)
	}
	a.sessions[db] = append(a.sessions[db], key)
	n, err := c.Incr(ctx, a.counter()).Result()
	if err != nil {
		return fmt.Errorf("INCR: %w", err)
	}
	a.counted[db]++
	if n != a.counted[db] {
		return oneserver.Wrong("its counter is %d, want %d", n, a.counted[db])
	}
	return lockIsHeld(ctx, c)
}

func lockIsHeld(ctx context.Context, c *redis.Client) error {
	granted, err := c.SetNX(ctx, "lock", "stolen", 0).Result()
	if granted {
		return oneserver.Wrong("the held lock was granted again")
	}
	return err
}

// useExact exercises a shared counter, a job queue and a lock in the database with Mode=exact. It pushes a
// job before each pop, so a pop must never find the queue empty.
func (a *application) useExact(ctx context.Context, c *redis.Client) error {
	n, err := c.Incr(ctx, "counter").Result()
	if err != nil {
		return fmt.Errorf("INCR: %w", err)
	}
	a.numbers = append(a.numbers, n)
	job := fmt.Sprint("job", n)
	if err := c.RPush(ctx, "jobs", job).Err(); err != nil {
		return fmt.Errorf("RPUSH: %w", err)
	}
	a.pushed = append(a.pushed, job)
	popped, err := c.BLPop(ctx, 10*time.Second, "jobs").Result()
	if err == redis.Nil {
		return oneserver.Wrong("the queue is empty")
	} else if err != nil {
		return fmt.Errorf("BLPOP: %w", err)
	}
	a.popped = append(a.popped, popped[1])
	return lockIsHeld(ctx, c)
}

// holdsAll checks a host's data against the replies that the applications received.
func holdsAll(ctx context.Context, u *unit, apps []*application) error {
	dbs := u.connect()
	defer dbs.close()
	for db := range exactDB {
		want := map[string]string{"lock": "held"}
		for i := db; i < firstSessions; i += exactDB {
			want[sessionKey(i)] = sessionValue(sessionKey(i))
		}
		for _, a := range apps {
			want[a.counter()] = fmt.Sprint(a.counted[db])
			for _, key := range a.sessions[db] {
				want[key] = sessionValue(key)
			}
		}
		if err := holds(ctx, dbs[db], want); err != nil {
			return fmt.Errorf("%s, database %d: %w", u.Name, db, err)
		}
	}
	jobs, err := dbs[exactDB].LRange(ctx, "jobs", 0, -1).Result()
	if err != nil {
		return err
	}
	var pushed []string
	var numbers []int64
	for _, a := range apps {
		jobs, pushed, numbers = append(jobs, a.popped...), append(pushed, a.pushed...), append(numbers, a.numbers...)
	}
	slices.Sort(jobs)
	slices.Sort(pushed)
	if !slices.Equal(jobs, pushed) {
		return fmt.Errorf("%d jobs were pushed, and %d others were popped or are left", len(pushed), len(jobs))
	}
	slices.Sort(numbers)
	for i, n := range numbers {
		if n != int64(i+1) {
			return fmt.Errorf("increment %d of the exact counter was answered with %d", i+1, n)
		}
	}
	return holds(ctx, dbs[exactDB], map[string]string{"lock": "held", "counter": fmt.Sprint(len(numbers))})
}

// holds checks that a database has the given values.
func holds(ctx context.Context, c *redis.Client, want map[string]string) error {
	keys := make([]string, 0, len(want))
	for key := range want {
		keys = append(keys, key)
	}
	for some := range slices.Chunk(keys, 500) {
		values, err := c.MGet(ctx, some...).Result()
		if err != nil {
			return err
		}
		for i, key := range some {
			if values[i] != want[key] {
				return fmt.Errorf("%s is %v, want %.40q", key, values[i], want[key])
			}
		}
	}
	return nil
}
