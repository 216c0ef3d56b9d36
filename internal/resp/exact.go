// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/exact"
	"lateral/internal/valuecodec"
)

// Commands on the keys of an exact region are not carried out here. Those that a client has
// pipelined are sent to the region's leader together (exact_leader.go), and are answered before
// any other command of that client runs.

var errCrossRegion = errors.New("a command, transaction or script that uses an exact region must have all its keys in that region, and a script must name one in KEYS")

// forwarded is what a client is about to send to a leader.
type forwarded struct {
	to    *region
	units []unit
	bytes int
}

// maxForwarded bounds the bytes of several commands that are sent together.
const maxForwarded = 256 << 10

// localCopy is an exact region for local reads, and for listings of a database of several regions.
type localCopy struct {
	Region
	x *exact.Region
}

func (l localCopy) Get(_ int64, key string) (cache.Element, bool) { return l.x.Local().Get(key) }
func (l localCopy) Ahead() int64                                  { return l.Now() - l.Region.Now() }

func (l localCopy) Now() int64 {
	if now := l.x.Group.Now(); now != 0 {
		return now
	}
	return l.Region.Now()
}

// openExact prepares the mapped regions that are exact.
func (f *Front) openExact() {
	for _, r := range f.regions() {
		if r.Mode() == "exact" {
			r.exact = f.c.Exact(r.Name())
			r.mapping = f.encodeMapping(r)
			r.exact.Handle(newExecutor(f, r).handle)
			r.Region, r.asks, f.hasExact = localCopy{r.Region, r.exact}, false, true
			f.scripts.keepText = true
		}
	}
}

// A reach is the regions that some commands use.
type reach struct {
	exact *region
	other bool
}

func (s *reach) add(r *region) {
	if s.exact == nil && r.exact != nil {
		s.exact = r
	}
	s.other = s.other || r != s.exact
}

func (s *reach) addCommand(c *client, cmd *command, args [][]byte) {
	keyless := true
	for i := range cmd.keys(args) {
		keyless = false
		s.add(c.at(args[i]).r)
	}
	switch {
	case cmd.name == "FLUSHALL", cmd.name == "MOVE", cmd.name == "SELECT",
		cmd.name == "COPY" && slices.ContainsFunc(args[3:], func(a []byte) bool { return isWord(a, "db") }):
		s.other = true
	case !keyless || !cmd.touches():
	case len(c.db.regions) == 1 || cmd.flags&(write|scripted) != 0:
		s.add(c.db.base)
	default:
		s.other = true
	}
}

func (c *client) reachOf(cmd *command, args [][]byte) (s reach) {
	if cmd.name != "EXEC" {
		s.addCommand(c, cmd, args)
		return s
	}
	for p := range c.tx.watched {
		s.add(p.r)
	}
	db, lost := c.db, c.lost
	for _, q := range c.tx.queued {
		if s.addCommand(c, q.cmd, q.args); q.cmd.name == "SELECT" {
			c.selectDB(q.args[1])
		}
	}
	c.db, c.lost = db, lost
	return s
}

// runsNow reports whether request would carry out a command on keys, rather than refuse or queue it.
func (c *client) runsNow(cmd *command, args [][]byte) bool {
	switch {
	case cmd == nil || !c.authed || !cmd.takes(len(args)) || c.mayNot(cmd, args):
		return false
	case c.tx.open:
		return cmd.name == "EXEC" && !c.tx.failed
	}
	return cmd.touches() && c.lost == "" && (c.subs == 0 || c.out.RESP3)
}

// forward takes a request if it is for an exact region.
func (c *client) forward(cmd *command, args [][]byte) (taken bool) {
	var s reach
	if c.runsNow(cmd, args) {
		s = c.reachOf(cmd, args)
	}
	if s.exact == nil || cmd.flags&(readonly|scripted) == readonly && !s.other && cmd.name != "LATERAL.FENCE" && s.exact.exact.ReadsLocally() {
		c.sendForwarded()
		return c.ending
	}
	if c.f.paused.Load() != nil && !c.stand(cmd) {
		return true
	}
	if !c.admit(cmd, args) {
		return true
	}
	size := sizeOf(args)
	if s.other || cmd.flags&txControl != 0 || s.exact != c.forwarded.to || c.forwarded.bytes+size > maxForwarded {
		c.sendForwarded()
	}
	switch {
	case c.ending:
	case cmd.name == "EXEC":
		c.forwardExec(s)
	case s.other:
		c.fail(errCrossRegion)
	case cmd.name == "WATCH":
		c.forwardWatch(s.exact, args)
	case cmd.flags&(blocking|write) == blocking|write && c.popsFromEmpty(s.exact, cmd, args):
	default:
		c.forwarded = forwarded{s.exact, append(c.forwarded.units, unit{commands: [][][]byte{c.prepare(cmd, args)}}), c.forwarded.bytes + size}
		if c.track.settle(); c.silence != speaks {
			c.sendForwarded()
		}
	}
	return true
}

// prepare returns a command as the leader needs it: a script with its text.
func (c *client) prepare(cmd *command, args [][]byte) [][]byte {
	if c.track.on {
		c.track.before(c, cmd, args)
	}
	if cmd.flags&scripted == 0 {
		return args
	}
	if suffix, bySum := strings.CutPrefix(cmd.name, "EVALSHA"); !bySum {
		c.f.scripts.load(args[1], false) // for a later EVALSHA; the leader reports any error
	} else if sc := c.f.scripts.get(args[1]); sc != nil {
		return append([][]byte{[]byte("EVAL" + suffix), sc.Text}, args[2:]...)
	}
	return args
}

func (c *client) forwardExec(s reach) {
	tx, u := c.tx, unit{multi: true}
	c.tx = transaction{}
	defer c.track.forget()
	if s.other {
		c.out.Error("EXECABORT " + errCrossRegion.Error())
		return
	}
	for _, q := range tx.queued {
		if !runsOnLeader(q.cmd) {
			c.out.Error("EXECABORT " + q.cmd.name + " cannot be part of a transaction in an exact region")
			return
		}
		u.commands = append(u.commands, c.prepare(q.cmd, q.args))
	}
	for p, was := range tx.watched {
		u.watched = append(u.watched, watchedKey{p.name, was.stamp})
	}
	c.sendUnits(s.exact, []unit{u})
}

// forwardWatch records the versions that the leader has.
func (c *client) forwardWatch(r *region, args [][]byte) {
	fresh := [][]byte{args[0]}
	for _, key := range args[1:] {
		if _, has := c.tx.watched[c.at(key)]; !has {
			fresh = append(fresh, key)
		}
	}
	from := len(c.out.B)
	if c.runWatch(args); c.out.B[from] == '-' || len(fresh) == 1 {
		return
	}
	reply, err := c.callLeader(r, []unit{{commands: [][][]byte{fresh}}})
	versions := valuecodec.Reader{Rest: readOutcome(&reply).answer}
	for _, key := range fresh[1:] {
		c.tx.watched[c.at(key).keep()] = state{stamp: versions.Stamp()}
	}
	if err != nil {
		c.tx.watchFailed(c.at(fresh[1]).keep())
		c.out.B = c.out.B[:from]
		c.failForwarded(r, err, unit{})
	}
}

func (f *forwarded) reset() {
	clear(f.units)
	*f = forwarded{units: f.units[:0]}
}

func (c *client) sendForwarded() {
	if f := &c.forwarded; len(f.units) > 0 {
		c.sendUnits(f.to, f.units)
		f.reset()
	}
}

// leavesToLoop reports whether the event loop is to send the forwarded commands after this turn.
// That needs a client without pushes, which could overtake the answers.
func (c *client) leavesToLoop() bool {
	if len(c.forwarded.units) == 0 || c.ending || c.track.on || c.subs > 0 || c.in.Large() {
		return false
	}
	c.writes(c.forwarded.to)
	return c.loop != nil && c.output.empty() // otherwise flush might give up the loop
}

// settings encodes the protocol, the rights, and which keys are those of r.
func (c *client) settings(b []byte, r *region) []byte {
	return append(appendBool(appendBool(appendBool(b, c.out.RESP3), c.looks.Load()), c.db.base == r), r.mapping...)
}

// A mapping is texts, each followed by one of these.
const (
	foreignPrefix = iota
	ownPrefix
	ownDatabase // its number
)

func (f *Front) encodeMapping(r *region) (b []byte) {
	for _, p := range f.prefixes {
		kind := byte(foreignPrefix)
		if p.region == r {
			kind = ownPrefix
		}
		b = append(valuecodec.AppendText(b, p.text), kind)
	}
	for _, index := range slices.Sorted(maps.Keys(f.databases())) {
		if f.databases()[index].base == r {
			b = append(valuecodec.AppendText(b, strconv.Itoa(index)), ownDatabase)
		}
	}
	return b
}

// encodeUnits returns a request, and whether an event loop would not carry it out either.
func (c *client) encodeUnits(r *region, units []unit) (request []byte, slow bool) {
	var space [128]byte
	request = valuecodec.AppendText(make([]byte, 0, c.forwarded.bytes+16*len(units)+32), text(c.settings(space[:0], r)))
	for _, u := range units {
		request = u.append(request)
		slow = slow || len(u.commands) > manyWords || slices.ContainsFunc(u.commands, func(args [][]byte) bool {
			cmd := c.lookup(args[0])
			return cmd == nil || cmd.flags&(long|scripted) != 0 || len(args) > manyWords
		})
	}
	return request, slow
}

func (c *client) callLeader(r *region, units []unit) (valuecodec.Reader, error) {
	c.mayWait()
	c.writes(r)
	request, slow := c.encodeUnits(r, units)
	reply, err := r.exact.Call(c.ctx, request, slow)
	return valuecodec.Reader{Rest: text(reply)}, err
}

// sendUnits has the leader carry out units, and answers them.
func (c *client) sendUnits(r *region, units []unit) {
	for len(units) > 0 && !c.ending {
		reply, err := c.callLeader(r, units)
		units = c.answerUnits(r, units, reply, err)
	}
}

// answerUnits returns the units that the leader has not carried out.
func (c *client) answerUnits(r *region, units []unit, reply valuecodec.Reader, err error) []unit {
	if err != nil {
		return c.failUnits(r, units, err)
	}
	for ; reply.Rest != "" && len(units) > 0 && !c.ending; units = units[1:] {
		if o := readOutcome(&reply); len(o.retry) > 0 {
			c.retryBlocked(r, o.retry, time.Duration(o.timeout))
		} else {
			c.deliver(r, &o)
		}
	}
	if len(c.out.B) >= flushAt && c.silence == speaks && !c.flush() {
		c.ending = true
	}
	return units
}

// failUnits answers units with the error of their call. It returns those that are to be sent again.
func (c *client) failUnits(r *region, units []unit, err error) []unit {
	for i, u := range units {
		if !c.blockAfter(r, u, err) {
			c.failForwarded(r, err, u)
		} else if errors.Is(err, cache.ErrNoMajority) {
			return units[i+1:] // time has passed, and none of them has been carried out
		}
	}
	return nil
}

func (c *client) deliver(r *region, o *outcome) {
	from := len(c.out.B)
	for _, args := range o.publish {
		if cmd := c.f.table.fitting(args); cmd != nil && publishes(cmd) {
			cmd.run(c, args)
		}
	}
	if c.out.B = c.out.B[:from]; strings.HasPrefix(o.answer, "-") {
		c.out.Error(strings.TrimSuffix(o.answer[1:], "\r\n"))
	} else {
		c.out.B = append(c.out.B, o.answer...)
	}
	r.exact.Count(o.hits, o.misses)
	c.tally.hits, c.tally.misses = c.tally.hits+int64(o.hits), c.tally.misses+int64(o.misses)
}

// runFence answers with the fencing token of a key, if it holds the given text.
func (c *client) runFence(args [][]byte) {
	if !c.require(c.f.executor != nil, "ERR only regions with Mode=exact have fencing tokens") {
		return
	}
	if e, ok := c.get(c.at(args[1])); ok && isText(&e) && textOf(&e) == text(args[2]) {
		c.out.Int(exact.Fence(e.Stamp))
	} else {
		c.out.Null()
	}
}
