// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/exact"
	"lateral/internal/resp/wire"
	"lateral/internal/valuecodec"
)

// An executor carries out the requests of all members' clients on the leader of an exact region.
// It runs the ordinary commands, as the only client of a private Front whose region is the
// current exact.Tx. One goroutine uses it.
type executor struct {
	c            *client
	own, foreign *database
	databases    []string // the numbers under which the origin has own
	settings     string
	tx           *exact.Tx
	outcome      outcome
	published    int           // bytes
	args         [][]byte      // of the current command
	scriptTime   time.Duration // for all scripts of a unit
}

const (
	// exactScriptTime is well below the time for which other clients wait for the leader.
	exactScriptTime = 2 * time.Second
	// A pipeline is interrupted after so long, and its origin sends the rest again.
	exactSlice = 50 * time.Millisecond
)

func publishes(cmd *command) bool { return strings.HasSuffix(cmd.name, "PUBLISH") }

func runsOnLeader(cmd *command) bool {
	return (cmd.touches() || cmd.inScripts() || cmd.name == "UNWATCH") && cmd.name != "SELECT" && cmd.name != "FLUSHALL"
}

// fitting returns the command of a request that has the right number of arguments, or nil.
func (t table) fitting(args [][]byte) *command {
	if len(args) > 0 {
		if cmd := t.lookup(args[0]); cmd != nil && cmd.takes(len(args)) {
			return cmd
		}
	}
	return nil
}

func newExecutor(of *Front, r *region) *executor {
	x := &executor{scriptTime: min(of.c.ScriptTime, exactScriptTime)}
	listed := []*region{{Region: txRegion{r.Region, x, false}, own: r.own, kept: r.kept}}
	x.own = &database{base: listed[0], regions: listed}
	x.foreign = &database{base: &region{Region: txRegion{r.Region, x, true}, own: r.own, kept: r.kept}, regions: listed}
	f := &Front{c: Config{AnswerLimit: min(of.c.AnswerLimit, cache.MaxValue), Logger: of.c.Logger}, table: table{}, executor: x}
	f.keyspace.Store(&keyspace{})
	f.scripts.init()
	for name, cmd := range of.table {
		own := *cmd
		switch {
		case name == "SELECT":
			own.run = x.selectInScript
		case !runsOnLeader(cmd):
			own.run = func(*client, [][]byte) { x.tx.Abort(errCrossRegion) }
		case publishes(cmd):
			own.run = x.publish
		case name == "WATCH":
			own.run = appendVersions
		case strings.HasPrefix(name, "EVALSHA"): // the origin has replaced the scripts that it knows
			own.run = func(c *client, _ [][]byte) { c.out.Error("NOSCRIPT No matching script. Please use EVAL.") }
		}
		f.table[name] = &own
	}
	conn, _ := net.Pipe() // only asked for its address
	x.c = &client{f: f, conn: conn, ctx: context.Background(), authed: true, db: x.own}
	return x
}

// publish leaves a message to the origin: it must not be seen before the commit.
func (x *executor) publish(c *client, args [][]byte) {
	if sizeOf(args[1:]) > maxMessage {
		c.over("a channel and its message have at most %d MiB together", maxMessage>>20)
		return
	}
	x.outcome.publish = append(x.outcome.publish, [][]byte{bytes.Clone(args[0]), bytes.Clone(args[1]), bytes.Clone(args[2])})
	if x.published += sizeOf(args); x.published > exact.MaxWrite {
		x.tx.Abort(fmt.Errorf("%w: messages of more than %d MiB", cache.ErrTooLarge, exact.MaxWrite>>20))
		x.outcome.publish = nil
	}
	c.out.Int(0)
}

func appendVersions(c *client, args [][]byte) {
	for _, key := range args[1:] {
		e, _ := c.get(c.at(key))
		c.out.B = valuecodec.AppendStamp(c.out.B, e.Version())
	}
}

// block makes the origin wait and repeat the command.
func (x *executor) block(r blockingRead) {
	x.outcome.retry, x.outcome.timeout = x.args, uint64(r.timeout)
}

// configure is the inverse of client.settings.
func (x *executor) configure(settings string) {
	if settings == x.settings {
		return
	}
	x.settings = strings.Clone(settings)
	c, r := x.c, valuecodec.Reader{Rest: x.settings}
	c.out.RESP3 = r.Byte() != 0
	c.looks.Store(r.Byte() != 0)
	c.db, c.f.prefixes, x.databases = x.database(r.Byte() != 0), c.f.prefixes[:0], x.databases[:0]
	for r.Rest != "" {
		if text, kind := r.Text(), r.Byte(); kind == ownDatabase {
			x.databases = append(x.databases, text)
		} else {
			c.f.prefixes = append(c.f.prefixes, prefix{text, x.database(kind == ownPrefix).base})
		}
	}
}

func (x *executor) database(own bool) *database {
	if own {
		return x.own
	}
	return x.foreign
}

// selectInScript is for lock libraries whose scripts begin with SELECT. It lasts until the script ends.
func (x *executor) selectInScript(c *client, args [][]byte) {
	if _, ok := wire.ParseInt(args[1]); c.script == nil {
		x.tx.Abort(errCrossRegion)
	} else if c.require(ok, errInteger) {
		c.db = x.database(slices.Contains(x.databases, text(args[1])))
		c.out.OK()
	}
}

var errBadUnit = errors.New("the leader of the exact region does not know this command; run the same version on all members")

func (x *executor) handle(tx *exact.Tx, request []byte) (reply []byte) {
	c, r, began := x.c, valuecodec.Reader{Rest: text(request)}, time.Now()
	x.configure(r.Text())
	x.tx = tx
	for more := true; more; {
		u := readUnit(&r)
		x.outcome, x.published, c.tally, c.script, c.out.B = outcome{}, 0, tally{}, nil, c.out.B[:0]
		err := errBadUnit
		if r.Bad == "" {
			err = tx.Atomically(func() { x.run(&u) })
		}
		if err != nil {
			x.outcome, c.out.B = outcome{}, c.out.B[:0]
			c.fail(fmt.Errorf("%w; nothing was written", err))
		}
		x.outcome.answer, x.outcome.hits, x.outcome.misses = text(c.out.B), uint64(c.tally.hits), uint64(c.tally.misses)
		reply = x.outcome.append(slices.Grow(reply, len(c.out.B)+16))
		more = r.Rest != "" && x.outcome.retry == nil && len(reply)+tx.Written() < maxForwarded && time.Since(began) < exactSlice
	}
	if x.tx, x.args, x.outcome = nil, nil, (outcome{}); cap(c.out.B) > keptRoom {
		c.out.B = nil
	}
	return reply
}

func (x *executor) run(u *unit) {
	c := x.c
	c.now, c.execing, c.f.c.ScriptTime = x.tx.Now(), u.multi, x.scriptTime
	for _, w := range u.watched {
		if e, _ := x.tx.Get(w.name); e.Version() != w.version {
			c.out.NullArray()
			return
		}
	}
	if u.multi {
		c.out.Array(len(u.commands))
	}
	for _, x.args = range u.commands {
		if err := x.runCommand(); err != nil {
			x.tx.Abort(err)
			return
		}
	}
}

func (x *executor) runCommand() error {
	c := x.c
	switch cmd := c.f.table.fitting(x.args); {
	case cmd == nil:
		return errBadUnit
	case cmd.flags&scripted == 0:
		cmd.run(c, x.args)
	default:
		began := time.Now()
		cmd.run(c, x.args)
		if c.f.c.ScriptTime -= time.Since(began); c.f.c.ScriptTime <= 0 {
			return fmt.Errorf("scripts in an exact region may run for %v", x.scriptTime)
		}
	}
	if len(c.out.B) > c.f.c.AnswerLimit {
		return fmt.Errorf("%w: answers of more than %d MiB", cache.ErrTooLarge, c.f.c.AnswerLimit>>20)
	}
	return nil
}

// txRegion is the executor's Tx. With foreign it stands for all other regions, whose use aborts.
type txRegion struct {
	Region  // for its settings
	x       *executor
	foreign bool
}

func (r txRegion) tx() *exact.Tx {
	if r.foreign {
		r.x.tx.Abort(errCrossRegion)
	}
	return r.x.tx
}

func (r txRegion) Now() int64                                    { return r.x.tx.Now() }
func (r txRegion) Ahead() int64                                  { return r.x.tx.Ahead() }
func (r txRegion) Len() int                                      { return r.tx().Len() }
func (r txRegion) Get(_ int64, key string) (cache.Element, bool) { return r.tx().Get(key) }
func (r txRegion) Scan(from uint64, n int) ([]string, uint64)    { return r.tx().Scan(from, n) }

func (r txRegion) Sample(from uint64, n int) []string {
	keys, _ := r.Scan(from, n)
	return keys
}

func (r txRegion) Do(_ context.Context, c cache.Command) (cache.Reply, error) { return r.tx().Do(c) }

func (r txRegion) Put(_ context.Context, whole string, keyLen int, attr *cache.Attributes, _ uint64, _ bool) error {
	_, err := r.tx().Do(cache.Command{Op: cache.Put, Key: whole[:keyLen], Value: cache.Value{Bytes: whole[keyLen:]}, Attr: attr})
	return err
}
