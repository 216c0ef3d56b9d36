// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"lateral"
	"lateral/internal/base/cache"
)

// An Op is one client operation on a cache region, together with its result.
type Op struct {
	Step
	life      *incarnation
	call, ret time.Duration
	done      bool // it returned while its node lived
	ready     bool // the node had been ready before; set only if Plan.Available
	err       error

	stamp cache.Stamp // of what was written, or found
	found bool
	value string // put, or found

	before keyObservation // what the node was known to hold under the key at the call
	met    cache.Element  // lock: the conflicting element; unlock: the element removed

	version uint64 // source version that was committed, or that a read returned
}

func (o *Op) region() string { return o.Args[1] }

// key returns the key, prefix or group that the op applies to, or "" for all keys.
func (o *Op) key() string {
	if o.Verb == "clear" {
		return ""
	}
	return o.Args[2]
}

func (o *Op) String() string {
	s := fmt.Sprintf("%v..%v %s %s", o.call, o.ret, o.life, o.Step)
	switch {
	case !o.done:
		return s + ": no answer"
	case o.err != nil:
		return s + ": " + o.err.Error()
	case o.Verb == "get" || o.Verb == "load" || o.Verb == "take" || o.Verb == "touch":
		return fmt.Sprintf("%s: %.20q %s", s, o.value, o.stamp)
	}
	return s + ": " + o.stamp.String()
}

// source simulates the backend that invalidated regions cache. It maps each key to its version.
type source map[string]uint64

// changes reports whether the op is a change at the source.
func (o *Op) changes() bool { return o.Verb == "update" || o.Verb == "change" }

// act runs a client step to completion, records it and checks its result. It returns nil if the
// step's node cannot take the operation.
func (c *cluster) act(s Step) *Op {
	l := c.at(s.node(0))
	if l == nil || s.session() && !c.ready(l) {
		return nil
	}
	o := &Op{Step: s, life: l, call: c.now(), ready: c.p.Available && l.wasReady()}
	c.mu.Lock()
	c.ops = append(c.ops, o)
	if s.Verb == "get" || s.Verb == "touch" {
		o.before = *l.sightOf(o.region(), o.key())
	}
	c.mu.Unlock()
	// Run on a copy, because checkers read the recorded op under c.mu meanwhile.
	came := *o
	c.do(&came)
	c.mu.Lock()
	*o = came
	o.ret = c.now()
	o.done = l.ended == 0
	c.mu.Unlock()
	c.checkAcked(o)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trace.add(o.String())
	c.checkOp(o)
	return o
}

func (c *cluster) do(o *Op) {
	cmd := cache.Command{Region: o.region()}
	switch o.Verb {
	case "update", "change", "load":
		c.doTyped(o)
		return
	case "field":
		c.writeField(o)
		return
	case "add", "drop":
		c.editMember(o)
		return
	case "lock":
		c.lock(o)
		return
	case "unlock":
		c.unlock(o)
		return
	case "put":
		cmd.Op, cmd.Key, cmd.Value.Bytes = cache.Put, keyOf(o.Args[2]), padded(o.Args[3])
		cmd.Acks, o.err = o.acks(cache.RegionAcks)
		if d, ok := o.lasts(); ok {
			cmd.Attr = lasting(d)
		}
		o.value = o.Args[3]
	case "touch":
		d, _ := o.lasts()
		cmd.Op, cmd.Key, cmd.Attr = cache.Expire, keyOf(o.Args[2]), lasting(d)
	case "remove":
		cmd.Op, cmd.Key = cache.Remove, keyOf(o.Args[2])
		if g, ok := strings.CutSuffix(o.Args[2], "/"); ok {
			cmd.Op, cmd.Key = cache.RemoveGroup, g
		} else if cache.IsPrefix(cmd.Key) {
			cmd.Op = cache.RemovePrefix
		}
	case "clear":
		cmd.Op = cache.RemoveAll
	case "get":
		cmd.Op, cmd.Key = cache.Get, keyOf(o.Args[2])
	case "take":
		cmd.Op, cmd.Key = cache.Take, keyOf(o.Args[2])
	}
	if o.err != nil {
		return
	}
	var rep cache.Reply
	rep, o.err = o.life.node.Do(context.Background(), cmd)
	o.stamp, o.found = rep.Stamp, rep.Found
	if o.Verb == "get" || o.Verb == "take" {
		o.stamp, o.value = rep.Element.Stamp, unpadded(rep.Element.Value.Bytes)
		o.version, _ = strconv.ParseUint(o.value, 10, 64)
	}
}

// option returns the value of an argument with a prefix such as "life=".
func (s Step) option(name string) (value string, ok bool) {
	for _, a := range s.Args {
		if value, ok = strings.CutPrefix(a, name); ok {
			return value, true
		}
	}
	return "", false
}

// acks returns the acknowledgements that a put step requests, or the region's setting if it
// requests none.
func (s Step) acks(region cache.Acks) (cache.Acks, error) {
	if text, ok := s.option("acks="); ok && s.Verb == "put" {
		return cache.ParseAcks(text)
	}
	return region, nil
}

// lasts returns the TTL that a step sets, where 0 means no expiry. ok is false if the step sets no
// TTL.
func (s Step) lasts() (d time.Duration, ok bool) {
	switch s.Verb {
	case "touch":
		return s.time(3), true
	case "lock":
		return s.time(4), true
	}
	text, ok := s.option("life=")
	if d, err := time.ParseDuration(text); err == nil {
		return d, ok
	}
	return 0, false
}

func lasting(d time.Duration) *cache.Attributes {
	a := cache.DefaultAttributes
	if d > 0 {
		a.Eternal, a.MaxLife = false, d
	}
	return &a
}

// doTyped runs an update, change or load step, which need the typed Region API.
func (c *cluster) doTyped(o *Op) {
	r, err := lateral.In(o.life.node, o.region(), lateral.Text)
	if err != nil {
		o.err = err
		return
	}
	ctx, key := context.Background(), o.key()
	errDead := errors.New("its process is dead")
	before, after := o.time(3), o.time(4)
	commit := func(context.Context) error {
		time.Sleep(before)
		c.mu.Lock()
		defer c.mu.Unlock()
		if o.life.ended != 0 {
			return errDead
		}
		c.source[key]++
		o.version = c.source[key]
		return nil
	}
	switch o.Verb {
	case "update":
		o.err = r.Update(ctx, key, func(ctx context.Context) error {
			defer time.Sleep(after)
			return commit(ctx)
		})
		return
	case "change":
		if o.err = commit(ctx); o.err == nil {
			time.Sleep(after)
			o.err = r.Remove(ctx, key)
		}
		return
	}
	o.value, o.err = r.GetOrLoad(ctx, key, func(context.Context) (string, error) {
		time.Sleep(before)
		c.mu.Lock()
		v := c.source[key]
		c.mu.Unlock()
		time.Sleep(after)
		return fmt.Sprint(v), nil
	})
	o.version, _ = strconv.ParseUint(o.value, 10, 64)
	o.found = o.err == nil
}

// padded expands a step's value into the bytes to store. A value of the form V*n gets n bytes of
// padding.
func padded(v string) string {
	if _, n, ok := strings.Cut(v, "*"); ok {
		if n, err := strconv.Atoi(n); err == nil {
			return v + " " + strings.Repeat("x", n)
		}
	}
	return v
}

func unpadded(bytes string) string {
	v, _, _ := strings.Cut(bytes, " ")
	return v
}

// fault executes any step that is not a single client operation.
func (c *cluster) fault(s Step) error {
	addr := func(i int) *host { return &c.hosts[s.node(i)] }
	switch s.Verb {
	case "start":
		return c.startSoon(s.node(0))
	case "crash", "exit", "stop":
		c.end(s.node(0), s.Verb)
	case "block":
		c.net.Block(addr(0).addr, addr(1).addr)
	case "part":
		c.net.Partition(addr(0).addr, addr(1).addr)
	case "heal":
		if len(s.Args) == 2 {
			c.net.Heal(addr(0).addr, addr(1).addr)
		} else {
			c.net.HealAll()
		}
	case "reset":
		c.net.Cut(addr(0).addr, addr(1).addr)
	case "own":
		if owner := c.owner.Swap(int32(s.node(0))); owner != 0 {
			for i := 1; i <= c.p.Nodes; i++ {
				c.net.Cut(c.hosts[owner].addr, c.hosts[i].addr)
			}
		}
	case "spread":
		c.owner.Store(0)
	case "disk":
		return c.addDisk(s.node(0))
	case "wipe":
		if h := addr(0); c.at(s.node(0)) == nil && h.files != "" {
			h.kept = nil
			return os.RemoveAll(h.files)
		}
	case "behind":
		c.contain(s.node(0), s.node(1))
	case "delay":
		c.net.SetDelay(addr(0).addr, addr(1).addr, s.time(2))
	case "rate":
		c.net.SetRate(addr(0).addr, addr(1).addr, s.number(2))
	case "hole":
		c.net.DropLarge(addr(0).addr, addr(1).addr, s.number(2))
	case "roll":
		c.rolling.Add(1)
		c.acting.Go(func() { c.roll(s) })
	case "client":
		c.acting.Go(func() { c.client(s) })
	case "ballast":
		c.acting.Go(c.writeBallast)
	case "slow":
		addr(0).slow.Store(int64(s.time(1)))
	case "skew":
		addr(0).skew.Store(int64(s.time(1)))
	case "look":
		c.look()
	default:
		return fmt.Errorf("sim: no step %q", s)
	}
	return nil
}

// session reports whether the step belongs to a session client, whose keys are in region Ses and
// begin with "s".
func (s Step) session() bool {
	return len(s.Args) > 2 && s.Args[1] == "Ses" && strings.HasPrefix(s.Args[2], "s")
}

// isOp reports whether the step is a single client operation.
func (s Step) isOp() bool {
	switch s.Verb {
	case "put", "touch", "field", "add", "drop", "remove", "clear", "get", "take", "update", "change", "load", "lock", "unlock":
		return true
	}
	return false
}
