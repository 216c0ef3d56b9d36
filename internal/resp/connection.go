// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"lateral/internal/resp/wire"
	"lateral/secret"
)

func (c *client) runPing(args [][]byte) {
	if len(args) > 2 {
		c.out.Error(wrongNumber("ping"))
		return
	}
	if c.subs > 0 && !c.out.RESP3 {
		c.out.Array(2)
		c.out.Bulk("pong")
		c.out.Bytes(append([]byte(nil), argOr(args, 1)...))
		return
	}
	if len(args) == 2 {
		c.out.Bytes(args[1])
		return
	}
	c.out.Simple("PONG")
}

func (c *client) runEcho(args [][]byte) { c.out.Bytes(args[1]) }

func (c *client) runQuit(args [][]byte) {
	c.out.OK()
	c.ending = true
}

// runReset resets the connection to its initial state.
func (c *client) runReset(args [][]byte) {
	c.tx = transaction{}
	c.f.subs.leave(c)
	c.trackOff()
	c.db, c.lost = c.f.databases()[0], ""
	c.name.set("")
	c.listens.Store(false)
	c.silence = speaks
	c.speak(false)
	c.looks.Store(false)
	c.let(c.f.c.Door == nil)
	c.out.Simple("RESET")
}

// speak chooses RESP2 or RESP3.
func (c *client) speak(three bool) {
	c.out.RESP3 = three
	c.pushes.protocol(three)
}

// Errors of authentication.
const (
	errPassword = "WRONGPASS invalid username-password pair or user is disabled."
	errTooMany  = "WRONGPASS too many wrong passwords from this address; the right one is looked at again in a minute"
)

func (c *client) runAuth(args [][]byte) {
	user, password := []byte(userAll), args[1]
	switch {
	case len(args) > 3:
		c.out.Error(errSyntax)
		return
	case len(args) == 3:
		user, password = args[1], args[2]
	case c.f.c.Door == nil:
		c.out.Error("ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?")
		return
	}
	if refusal := c.auth(user, password); refusal != "" {
		c.out.Error(refusal)
		return
	}
	c.out.OK()
}

// auth checks a user name and a password and returns an error if they are wrong.
func (c *client) auth(user, password []byte) (refusal string) {
	if c.f.c.Door == nil {
		if string(user) != userAll {
			return errPassword
		}
		return ""
	}
	rights, err := c.f.c.Door.Enter(c.conn.RemoteAddr().String(), string(password))
	if errors.Is(err, secret.ErrGuesses) {
		return errTooMany
	}
	if err != nil || string(user) != map[secret.Rights]string{secret.All: userAll, secret.Reads: userReads}[rights] {
		return errPassword
	}
	c.looks.Store(rights == secret.Reads)
	c.let(true)
	return ""
}

func (c *client) runHello(args [][]byte) {
	three := c.out.RESP3
	if len(args) > 1 {
		v, ok := wire.ParseInt(args[1])
		switch {
		case !ok:
			c.out.Error("ERR Protocol version is not an integer or out of range")
			return
		case v != 2 && v != 3:
			c.out.Error("NOPROTO unsupported protocol version")
			return
		}
		three = v == 3
	}
	name, named := "", false
	for i := 2; i < len(args); i++ {
		switch {
		case isWord(args[i], "auth") && i+2 < len(args):
			if refusal := c.auth(args[i+1], args[i+2]); refusal != "" {
				c.out.Error(refusal)
				return
			}
			i += 2
		case isWord(args[i], "setname") && i+1 < len(args):
			if name, named = string(args[i+1]), true; !printableName(name) {
				c.out.Error(errName)
				return
			}
			i++
		default:
			c.out.Error(fmt.Sprintf("ERR Syntax error in HELLO option '%.64s'", args[i]))
			return
		}
	}
	if !c.authed {
		c.out.Error("NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time")
		return
	}
	if named {
		c.name.set(name)
	}
	c.speak(three)
	c.greet()
}

// redisVersion is the version reported to clients. Jedis caches only from 7.4 on; no client
// needs another feature of 7.1 to 7.4 because of the number.
const redisVersion = "7.4.0"

func (c *client) greet() {
	proto := int64(2)
	if c.out.RESP3 {
		proto = 3
	}
	c.out.Map(7)
	for _, kv := range [...][2]string{{"server", "redis"}, {"version", redisVersion}} {
		c.out.Bulk(kv[0])
		c.out.Bulk(kv[1])
	}
	c.out.Bulk("proto")
	c.out.Int(proto)
	c.out.Bulk("id")
	c.out.Int(int64(c.id))
	c.out.Bulk("mode")
	c.out.Bulk("standalone")
	c.out.Bulk("role")
	c.out.Bulk("master")
	c.out.Bulk("modules")
	c.out.Array(0)
}

// unmapped has the databases that clients have selected and that are mapped to no region. Each
// is logged once.
type unmapped struct {
	mu   sync.Mutex
	seen map[int64]bool
}

// maxUnmapped limits how many are remembered and logged.
const maxUnmapped = 64

// lose rejects all commands on keys after a refused SELECT, until another SELECT succeeds.
// Some libraries ignore the refusal, and the application would go on in the previous database:
// clearing a cache would then delete the sessions.
func (c *client) lose(database int64) {
	c.lost = fmt.Sprintf("ERR database %d, which was selected last, is mapped to no region: nothing is read or written before SELECT succeeds (lateral: see RespMap in docs/resp.md)", database)
	u := &c.f.unmapped
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.seen[database] || len(u.seen) >= maxUnmapped {
		return
	}
	if u.seen == nil {
		u.seen = map[int64]bool{}
	}
	u.seen[database] = true
	c.f.c.Logger.Warn("RESP database is mapped to no region", "database", database, "client", c.addr())
}

func (c *client) runSelect(args [][]byte) {
	n, ok := wire.ParseInt(args[1])
	if !ok {
		c.out.Error(errInteger)
		return
	}
	if !c.selectDB(args[1]) {
		if n >= 0 { // Redis may have a database with this number
			c.lose(n)
		}
		c.out.Error("ERR DB index is out of range")
		return
	}
	c.out.OK()
}

func (c *client) runTime(args [][]byte) {
	now := time.Now()
	c.out.Array(2)
	c.out.Bulk(fmt.Sprint(now.Unix()))
	c.out.Bulk(fmt.Sprint(now.Nanosecond() / 1000))
}

// runWait answers how many peers have acknowledged what this client has written, in every
// region that it has written to.
func (c *client) runWait(args [][]byte) {
	want, ok1 := wire.ParseInt(args[1])
	most, bad := timeout(args[2])
	switch {
	case !ok1:
		c.out.Error(errInteger)
		return
	case want < 0 || want > 1<<20:
		c.out.Error("ERR value is out of range, must be positive")
		return
	case bad != "":
		c.out.Error(bad)
		return
	}
	ctx := c.ctx
	if most > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, most)
		defer cancel()
	}
	if c.execing { // other clients wait for the end of the transaction
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		cancel()
	}
	ctx, done := c.blocking(ctx)
	defer done()
	have := -1
	for _, r := range c.written {
		if n := r.Acked(ctx, int(want)); have < 0 || n < have {
			have = n
		}
	}
	if have < 0 {
		have = c.db.base.Acked(ctx, int(want))
	}
	if context.Cause(ctx) == errUnblocked {
		c.out.Error("UNBLOCKED client unblocked via CLIENT UNBLOCK")
		return
	}
	c.out.Int(int64(have))
}
