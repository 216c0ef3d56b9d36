// SPDX-License-Identifier: Apache-2.0

// Command go runs the scenarios of Go drivers: go PORT PORT [DRIVER ...]. See ../doc.go.
package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redis/cache/v9"
	"github.com/go-redis/redis_rate/v10"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"github.com/ulule/limiter/v3"
	limiterstore "github.com/ulule/limiter/v3/drivers/store/redis"
)

var (
	ctx     = context.Background()
	current string
)

var drivers = map[string]func(a, b *redis.Client){
	"go-redis-cache": func(a, b *redis.Client) {
		once := func(c *redis.Client, computed int) (got int) {
			item := &cache.Item{Key: "price", Value: &got, Do: func(*cache.Item) (any, error) { return computed, nil }}
			check("error", cache.New(&cache.Options{Redis: c}).Once(item), nil)
			return got
		}
		check("computed", once(a, 10), 10)
		check("cached", once(b, 12), 10)
		check("delete", cache.New(&cache.Options{Redis: b}).Delete(ctx, "price"), nil)
		check("computed again", once(a, 9), 9)
	},
	"redsync": func(a, b *redis.Client) {
		owner := redsync.New(goredis.NewPool(a)).NewMutex("job", redsync.WithExpiry(time.Hour))
		other := redsync.New(goredis.NewPool(b)).NewMutex("job", redsync.WithExpiry(time.Hour))
		check("lock", owner.TryLock(), nil)
		check("refused while held", other.TryLock() != nil, true)
		check("extended", must(owner.Extend()), true)
		check("released", must(owner.Unlock()), true)
		check("lock after release", other.TryLock(), nil)
		race("owners", 1, a, b, func(c *redis.Client) bool {
			return redsync.New(goredis.NewPool(c)).NewMutex("job", redsync.WithExpiry(time.Hour)).TryLock() == nil
		})
	},
	"redislock": func(a, b *redis.Client) {
		held := must(redislock.Obtain(ctx, a, "job", time.Minute, nil))
		_, err := redislock.Obtain(ctx, b, "job", time.Minute, nil)
		check("refused while held", errors.Is(err, redislock.ErrNotObtained), true)
		check("refresh", held.Refresh(ctx, time.Hour, nil), nil)
		check("extended", must(held.TTL(ctx)) > time.Minute, true)
		check("release", held.Release(ctx), nil)
		check("lock after release", must(redislock.Obtain(ctx, b, "job", time.Minute, nil)).Key(), "job")
		race("owners", 1, a, b, func(c *redis.Client) bool {
			_, err := redislock.Obtain(ctx, c, "job", time.Minute, nil)
			return err == nil
		})
	},
	"redis_rate": limit(func(c *redis.Client) bool {
		return must(redis_rate.NewLimiter(c).Allow(ctx, "anna", redis_rate.PerHour(3))).Allowed == 1
	}),
	"ulule-limiter": limit(func(c *redis.Client) bool {
		return !must(limiter.New(must(limiterstore.NewStore(c)), limiter.Rate{Period: time.Hour, Limit: 3}).Get(ctx, "anna")).Reached
	}),
}

// limit makes five requests against a limit of three: alternating, and then racing.
func limit(hit func(*redis.Client) bool) func(a, b *redis.Client) {
	return func(a, b *redis.Client) {
		check("admitted", [5]bool{hit(a), hit(b), hit(a), hit(b), hit(a)}, [5]bool{true, true, true})
		race("admitted", 3, a, b, hit)
	}
}

// race makes five attempts at once in an empty database, for each round.
func race(what string, want int, a, b *redis.Client, attempt func(*redis.Client) bool) {
	rounds, _ := strconv.Atoi(os.Getenv("RACE_ROUNDS"))
	totals := map[int32]bool{}
	for range rounds {
		must(a.FlushAll(ctx).Result())
		var winners atomic.Int32
		var attempts sync.WaitGroup
		for _, c := range []*redis.Client{a, b, a, b, a} {
			attempts.Go(func() {
				if attempt(c) {
					winners.Add(1)
				}
			})
		}
		attempts.Wait()
		totals[winners.Load()] = true
	}
	if rounds > 0 {
		check(what+" in a race", fmt.Sprint(slices.Sorted(maps.Keys(totals))), fmt.Sprint([]int{want}))
	}
}

func check(what string, got, want any) {
	fmt.Printf("%s\t%s: %v\n", current, what, got)
	if got != want {
		panic(fmt.Sprint("want ", want))
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func run(a, b *redis.Client) {
	defer func() {
		if failure := recover(); failure != nil {
			fmt.Printf("%s\tFAIL %v\n", current, failure)
		}
	}()
	must(a.FlushAll(ctx).Result())
	drivers[current](a, b)
	fmt.Printf("%s\tok\n", current)
}

func main() {
	connect := func(port string) *redis.Client {
		return redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + port, ReadTimeout: time.Minute})
	}
	a, b, names := connect(os.Args[1]), connect(os.Args[2]), os.Args[3:]
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(drivers))
	}
	for _, current = range names {
		run(a, b)
	}
}
