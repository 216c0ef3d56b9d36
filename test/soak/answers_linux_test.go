// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/oneserver"
)

// checkAnswers verifies the clients' replies and the stored data after a fault or task. The clients must be paused, and all hosts must be serving.
func (s *soak) checkAnswers() {
	s.checkRace()
	s.drainJobs()
	s.traffic.cache.endDoubts()
	s.eventually(s.traffic.feeds.caughtUp)
	s.checkCatalogue()
	s.extendCatalogue()
	s.anyOf(s.withRole(full)).Lateral("verify")
}

// use calls f with a connection to a database of a host, and ends the run if that fails.
func (s *soak) use(h *host, db int, f func(context.Context, *redis.Client) error) {
	s.T.Helper()
	conn := s.traffic.connect(h, db)
	defer conn.Close()
	if err := f(s.T.Context(), conn); err != nil {
		s.T.Fatalf("%s: database %d on %s: %v", stamp(), db, h.Name, err)
	}
}

// do sends one command, and returns its reply.
func (s *soak) do(h *host, db int, args ...any) (reply any) {
	s.T.Helper()
	s.use(h, db, func(ctx context.Context, conn *redis.Client) (err error) {
		reply, err = conn.Do(ctx, args...).Result()
		return err
	})
	return reply
}

// checkRace reads the contended keys on every serving host and checks their history for linearizability.
// It then deletes the keys and starts a new history, because the check needs memory quadratic in the number of calls.
func (s *soak) checkRace() {
	history := s.traffic.history
	history.EndDoubts()
	for _, h := range s.withRole(full, light) {
		s.use(h, mainDB, func(ctx context.Context, conn *redis.Client) error {
			for kind := oneserver.ReadCounter; kind < oneserver.Kinds; kind++ {
				if err := history.Call(ctx, conn, oneserver.Request{Kind: kind, Host: h.Name}); err != nil {
					return err
				}
			}
			return nil
		})
	}
	calls, inDoubt := history.Check(s.T)
	s.tally.calls += calls
	s.tally.inDoubt += inDoubt
	s.use(s.anyOf(s.withRole(full, light)), mainDB, func(ctx context.Context, conn *redis.Client) error {
		return conn.Del(ctx, oneserver.Keys...).Err()
	})
	s.traffic.history = oneserver.NewHistory()
}

// The catalogue has one key of each type, and each step adds its number to all of them. It shows
// whether old data has survived all later steps.
const (
	extendScript = `
local n = ARGV[1]
redis.call('APPEND', 'string', n .. ' ')
redis.call('EXPIRE', 'string', 86400)
redis.call('RPUSH', 'list', n)
redis.call('HSET', 'hash', n, n)
redis.call('SADD', 'set', n)
redis.call('ZADD', 'zset', n, n)
return redis.call('XADD', 'stream', n .. '-0', 'n', n)`
	catalogueKeys = 6
)

func (s *soak) extendCatalogue() {
	s.entries++
	s.do(s.anyOf(s.withRole(full, light)), catalogueDB, "EVAL", extendScript, 0, s.entries)
}

func (s *soak) checkCatalogue() {
	s.T.Helper()
	for _, h := range s.withRole(full, light) {
		if s.entries > 0 && !h.duty.isExcused() {
			s.use(h, catalogueDB, s.compareCatalogue)
		}
	}
}

func (s *soak) compareCatalogue(ctx context.Context, conn *redis.Client) error {
	var numbers []string
	for n := range s.entries {
		numbers = append(numbers, strconv.Itoa(n+1))
	}
	p := conn.Pipeline()
	text, ttl, keys := p.Get(ctx, "string"), p.TTL(ctx, "string"), p.DBSize(ctx)
	list, hash, set := p.LRange(ctx, "list", 0, -1), p.HMGet(ctx, "hash", numbers...), p.SortRO(ctx, "set", &redis.Sort{})
	zset, stream := p.ZRange(ctx, "zset", 0, -1), p.XRange(ctx, "stream", "-", "+")
	if _, err := p.Exec(ctx); err != nil {
		return fmt.Errorf("the catalogue: %w", err)
	}
	var streamed []any
	for _, entry := range stream.Val() {
		streamed = append(streamed, entry.Values["n"])
	}
	for name, got := range map[string]any{"string": strings.Fields(text.Val()), "list": list.Val(), "hash": hash.Val(), "set": set.Val(), "zset": zset.Val(), "stream": streamed} {
		if fmt.Sprint(got) != fmt.Sprint(numbers) {
			return fmt.Errorf("the %s of the catalogue has %v, want 1 to %d", name, got, s.entries)
		}
	}
	if ttl.Val() <= 0 || keys.Val() != catalogueKeys {
		return fmt.Errorf("the catalogue has %d keys, and the TTL of its string is %v", keys.Val(), ttl.Val())
	}
	return nil
}
