// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"
	"math/rand/v2"
	"strconv"

	"lateral/internal/transfer/respclient"
)

// A server is locked by making it demand more replicas than it can have. It then answers every write with
// NOREPLICAS, also in scripts and in transactions that are already queued. The setting has no effect on a
// replica until that replica is promoted.
const (
	minReplicas = "min-replicas-to-write"
	maxLag      = "min-replicas-max-lag" // 0 turns min-replicas-to-write off
	leastToken  = 1_000_000
)

// A Token is the number of replicas that a locked server demands. Each move has a token of its own, so
// that it never removes the lock of another move.
type Token int64

// NewToken returns a random Token.
func NewToken() Token { return leastToken + rand.N[Token](999*leastToken) }

// IsLockSetting reports whether a server's setting has the value of a lock.
func IsLockSetting(name, value string) bool {
	n, _ := strconv.ParseInt(value, 10, 64)
	return name == minReplicas && n >= leastToken
}

// A Lock holds the settings that a server has while it is unlocked.
type Lock struct {
	Address     string `json:"address"`
	MinReplicas int64  `json:"min_replicas_to_write"`
	MaxLag      int64  `json:"min_replicas_max_lag"`
}

// ReadLock returns a server's current settings. If the server is locked, it also returns the lock's token,
// and the Lock then has Redis's default in place of that token.
func ReadLock(ctx context.Context, c *Conn) (l Lock, token Token, err error) {
	replies, err := c.DoAll(ctx, []string{"CONFIG", "GET", minReplicas}, []string{"CONFIG", "GET", maxLag})
	if err != nil {
		return l, 0, err
	}
	if len(replies[0].Items) != 2 || len(replies[1].Items) != 2 {
		return l, 0, c.Failed(respclient.Error("ERR CONFIG GET does not show " + minReplicas))
	}
	l = Lock{Address: c.Address, MinReplicas: replies[0].Items[1].Int(), MaxLag: replies[1].Items[1].Int()}
	if l.MinReplicas >= leastToken && l.MaxLag > 0 {
		token, l.MinReplicas = Token(l.MinReplicas), 0
	}
	return l, token, nil
}

func configSet(name string, value int64) []string {
	return []string{"CONFIG", "SET", name, strconv.FormatInt(value, 10)}
}

// Try checks that the server would accept Set, by giving a setting the value that it already has.
func (l Lock) Try(ctx context.Context, c *Conn) error {
	_, err := c.Do(ctx, configSet(maxLag, l.MaxLag)...)
	return err
}

// Set locks the server. isSaved is false if the server has no configuration file that it can rewrite, so that a
// restart removes the lock.
func (l Lock) Set(ctx context.Context, c *Conn, token Token) (isSaved bool, err error) {
	return rewriteAfter(ctx, c, configSet(maxLag, max(l.MaxLag, 1)), configSet(minReplicas, int64(token)))
}

// Remove unlocks the server.
func (l Lock) Remove(ctx context.Context, c *Conn) error {
	_, err := rewriteAfter(ctx, c, configSet(minReplicas, l.MinReplicas), configSet(maxLag, l.MaxLag))
	return err
}

func rewriteAfter(ctx context.Context, c *Conn, first, second []string) (isSaved bool, err error) {
	replies, err := c.Pipeline(ctx, first, second, []string{"CONFIG", "REWRITE"})
	if err != nil {
		return false, err
	}
	if refusal := (respclient.Reply{Items: replies[:2]}).Err(); refusal != nil {
		return false, c.Failed(refusal)
	}
	return replies[2].Err() == nil, nil
}

// Advice tells an operator how to unlock the server.
func (l Lock) Advice() string {
	commands := "CONFIG SET " + minReplicas + " " + strconv.FormatInt(l.MinReplicas, 10)
	if l.MaxLag == 0 {
		commands += ", CONFIG SET " + maxLag + " 0"
	}
	return "to unlock " + l.Address + ", send it " + commands + " and CONFIG REWRITE"
}
