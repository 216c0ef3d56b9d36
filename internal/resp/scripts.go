// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/resp/script"
	"lateral/internal/resp/wire"
)

// Limits of the stored scripts, and of a running one.
const (
	maxScripts     = 1000
	maxScriptBytes = 8 << 20
)

// scripts are those that clients have sent, by the hash of their text.
type scripts struct {
	running  atomic.Pointer[running]
	keepText bool // the leaders of exact regions are sent the text

	mu    sync.Mutex // guards the fields below
	bySum map[string]remembered
	bytes int
}

type remembered struct {
	*script.Script
	loaded bool // by SCRIPT LOAD
}

func (s *scripts) init() { s.bySum = map[string]remembered{} }

func (s *scripts) get(sum []byte) *script.Script {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bySum[strings.ToLower(string(sum[:min(len(sum), 64)]))].Script
}

// load compiles a script, unless that has been done. If there are too many, others are
// dropped: first those of EVAL, since a client that has used SCRIPT LOAD relies on it.
func (s *scripts) load(text []byte, loaded bool) (*script.Script, error) {
	sc := s.get([]byte(script.Sum(text)))
	if sc == nil {
		var err error
		if sc, err = script.Compile(text); err != nil {
			return nil, err
		}
		if s.keepText {
			sc.Text = bytes.Clone(text)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.bySum[sc.Sum]; ok {
		s.bySum[sc.Sum] = remembered{old.Script, old.loaded || loaded}
		return old.Script, nil
	}
	for _, all := range []bool{false, true} {
		for sum, old := range s.bySum {
			if len(s.bySum) < maxScripts && s.bytes+sc.Bytes <= maxScriptBytes {
				break
			}
			if all || !old.loaded {
				s.bytes -= old.Bytes
				delete(s.bySum, sum)
			}
		}
	}
	s.bytes += sc.Bytes
	s.bySum[sc.Sum] = remembered{sc, loaded}
	return sc, nil
}

func (s *scripts) len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.bySum)
}

func (s *scripts) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.bySum)
	s.bytes = 0
}

// running is the host of a running script (package script): it carries out the script's
// commands for its client.
//
// The script holds the gate exclusively, so no other client of this node runs between its
// commands. Peers may interfere: a write by a peer can arrive after the script has read a key
// and before it writes it. So the first write of a key is conditional on what the script has
// read of it, and if it fails the script starts again, as EXEC after WATCH would. That makes
// "delete the lock if it is mine" one conditional write. A script that has already written
// something is not repeated; its later writes apply to what is there then.
type running struct {
	c        *client
	run      *script.Run
	readonly bool
	out      []byte

	seen    map[place]cache.Stamp // versions of what has been read and not yet written; zero: the key was absent
	wrote   atomic.Bool
	restart bool
	db      *database // the client's, whose regions were loaded when the script began
	nested  bool      // in a transaction

	slow, done chan struct{} // closed when the script is slow, and when it has ended
}

var errRestart = errors.New("a key was written by a peer while the script ran")

func (r *running) saw(p place, s cache.Stamp) {
	if _, ok := r.seen[p]; !ok {
		r.seen[p] = s
	}
}

// do is client.do within a script.
func (r *running) do(p place, cmd cache.Command) (cache.Reply, error) {
	conditional := cmd.Seen != nil
	was, read := r.seen[p]
	if read {
		cmd.Seen = &was
	}
	rep, err := p.r.Do(r.c.ctx, cmd)
	if err != nil {
		return rep, err
	}
	if read && rep.Conflict {
		if !r.wrote.Load() {
			r.restart = true
			r.run.Cancel(errRestart)
			return rep, errRestart
		}
		delete(r.seen, p)
		if !conditional {
			cmd.Seen = nil
			return p.r.Do(r.c.ctx, cmd)
		}
		return rep, nil // the caller repeats the command
	}
	if !rep.Conflict {
		delete(r.seen, p)
		r.wrote.Store(true)
	}
	return rep, nil
}

// Slow gives the event loop of the client to another goroutine, so that its other clients are
// served.
func (r *running) Slow() {
	close(r.slow)
	r.c.mayWait()
}

// Log is redis.log.
func (r *running) Log(level int, text string) {
	if level >= 2 { // LOG_NOTICE
		r.c.f.c.Logger.Info("RESP script", "client", r.c.addr(), "text", short(text))
	}
}

// Call carries out a command of a script.
func (r *running) Call(args [][]byte) []byte {
	c := r.c
	outer := c.out
	c.out = wire.Writer{B: r.out[:0], RESP3: r.run.RESP3(), Failed: c.f.failed}
	defer func() { r.out, c.out = c.out.B, outer }()
	cmd := c.f.table.lookup(args[0])
	switch {
	case cmd == nil:
		unknown := "ERR Unknown Redis command called from script"
		if h := hint(strings.ToLower(string(args[0][:min(len(args[0]), maxCommandName)]))); h != "" {
			unknown += fmt.Sprintf(": '%s' %s", args[0], h)
		}
		c.out.Error(unknown)
	case !cmd.takes(len(args)):
		c.out.Error("ERR Wrong number of args calling Redis command from script")
	case !cmd.inScripts():
		c.out.Error("ERR This Redis command is not allowed from script")
	case r.readonly && cmd.changes():
		c.out.Error("ERR Write commands are not allowed from read-only scripts.")
	case c.mayNot(cmd, args):
		c.out.Error("NOPERM this user has no permissions to run the '" + strings.ToLower(cmd.name) + "' command")
	case c.f.hasExact && c.reachOf(cmd, args).exact != nil:
		c.fail(errCrossRegion)
	case c.lost != "" && cmd.touches():
		c.out.Error(c.lost)
	case r.meetsUnloaded(cmd, args):
		c.out.Error(errLoading)
	default:
		if c.track.on {
			c.track.before(c, cmd, args)
		}
		cmd.run(c, args)
	}
	return c.out.B
}

// meetsUnloaded reports whether a command needs a region of another database that is not loaded.
// A script cannot wait, as it holds the gate. If it has written nothing it is cancelled, and starts
// again when the region is loaded.
func (r *running) meetsUnloaded(cmd *command, args [][]byte) bool {
	c := r.c
	if c.f.executor != nil || !cmd.touches() {
		return false
	}
	if c.db == r.db && cmd.flags&otherDatabases == 0 {
		return false
	}
	for _, used := range c.regionsUsed(nil, cmd, args) {
		if slices.Contains(r.db.regions, used) || !used.unloaded() {
			continue
		}
		if !r.nested && !r.wrote.Load() {
			c.load.forScript = used
			r.run.Cancel(cache.ErrLoading)
		}
		return true
	}
	return false
}

// runScripted carries out a script outside a transaction, and returns where its answer begins.
func (c *client) runScripted(cmd *command, args [][]byte) (from int) {
	c.exit()
	for range maxTries {
		from = len(c.out.B)
		cmd.run(c, args)
		missing := c.load.forScript
		if missing == nil {
			return from
		}
		c.load.forScript, c.out.B = nil, c.out.B[:from]
		if !c.awaitLoaded(addRegions(c.regionsUsed(nil, cmd, args), missing)) {
			return len(c.out.B)
		}
	}
	c.out.Error(errLoading)
	return len(c.out.B)
}

func (c *client) runEval(args [][]byte)      { c.eval(args, false, true) }
func (c *client) runEvalRO(args [][]byte)    { c.eval(args, true, true) }
func (c *client) runEvalSHA(args [][]byte)   { c.eval(args, false, false) }
func (c *client) runEvalSHARO(args [][]byte) { c.eval(args, true, false) }

func (c *client) eval(args [][]byte, readonly, text bool) {
	var sc *script.Script
	if !text {
		sc = c.f.scripts.get(args[1])
	}
	if bad := badKeys(args); bad != "" && (text || len(args[1]) == 40) {
		c.out.Error(bad)
		return
	}
	if text {
		var err error
		if sc, err = c.f.scripts.load(args[1], false); err != nil {
			c.out.Error(err.Error())
			return
		}
	}
	if sc == nil {
		c.out.Error("NOSCRIPT No matching script. Please use EVAL.")
		return
	}
	n, _ := wire.ParseInt(args[2])
	from := len(c.out.B)
	for range maxTries {
		if c.once(sc, args[3:3+n], args[3+n:], readonly) {
			return
		}
		c.out.B = c.out.B[:from]
	}
	c.fail(errBusy)
}

// once runs a script. It returns false if the script has to start again.
func (c *client) once(sc *script.Script, keys, argv [][]byte, readonly bool) bool {
	r := &running{c: c, db: c.db, nested: c.execing, readonly: readonly || sc.ReadOnly, seen: map[place]cache.Stamp{}, slow: make(chan struct{}), done: make(chan struct{})}
	r.run = sc.Prepare(context.WithoutCancel(c.ctx), r, keys, argv)
	if !c.execing {
		c.lock()
		defer c.f.gate.Unlock()
		c.execing = true
		defer func() { c.execing = false }()
		c.now = c.db.base.Now()
	}
	db, lost := c.db, c.lost
	c.script = r
	c.f.scripts.running.Store(r)
	r.run.Do(&c.out, c.f.c.ScriptTime)
	c.f.scripts.running.Store(nil)
	close(r.done)
	c.script = nil
	c.db, c.lost = db, lost // SELECT within a script does not affect the client
	return !r.restart
}

// badKeys returns the error for a wrong number of keys.
func badKeys(args [][]byte) string {
	n, ok := wire.ParseInt(args[2])
	switch {
	case !ok:
		return errInteger
	case n > int64(len(args)-3):
		return "ERR Number of keys can't be greater than number of args"
	case n < 0:
		return "ERR Number of keys can't be negative"
	}
	return ""
}

func (c *client) runScript(args [][]byte) {
	switch {
	case isWord(args[1], "load") && len(args) == 3:
		sc, err := c.f.scripts.load(args[2], true)
		if err != nil {
			c.out.Error(err.Error())
			return
		}
		c.out.Bulk(sc.Sum)
	case isWord(args[1], "exists") && len(args) > 2:
		c.out.Array(len(args) - 2)
		for _, sum := range args[2:] {
			c.out.IntOf(c.f.scripts.get(sum) != nil)
		}
	case isWord(args[1], "flush") && len(args) == 3 && !isWord(args[2], "sync") && !isWord(args[2], "async"):
		c.out.Error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
	case isWord(args[1], "flush") && len(args) <= 3:
		c.f.scripts.flush()
		c.out.OK()
	case isWord(args[1], "kill") && len(args) == 2:
		c.killScript()
	default:
		c.otherwise(args)
	}
}

// killScript ends the running script, unless it has written something.
func (c *client) killScript() {
	switch r := c.f.scripts.running.Load(); {
	case r == nil:
		c.out.Error("NOTBUSY No scripts in execution right now.")
	case r.wrote.Load():
		c.out.Error("UNKILLABLE Sorry the script already executed write commands against the dataset. It ends by itself after " + c.f.c.ScriptTime.String() + " at most.")
	default:
		r.run.Cancel(script.ErrKilled)
		c.out.OK()
	}
}
