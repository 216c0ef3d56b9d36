// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// An item is a uniquely named key, member, field or stream entry. It is written once, and removed
// at most once.
type item struct {
	name  string
	parts []string      // words by which a read shows it; several for a transaction
	undo  string        // the request that removes it; "" if it stays
	ttl   time.Duration // 0 if it has none

	written, removed, prolonged *change // the last two are nil until a client tries
}

// A change is a write, together with the incarnations that are known to have held it.
type change struct {
	*call
	effective bool                           // the reply confirms that the write took effect
	held      map[*incarnation]time.Duration // when each incarnation was first seen to hold it
}

// A dataView is a node's reply to one transaction that reads all the data.
type dataView struct {
	*call
	words map[string]bool
}

const (
	// longLife is a TTL that outlasts every plan, but is within the retention period.
	longLife = 29 * 24 * time.Hour
	// ballastSize times ballastWrites exceeds filesAllowance, so writing the ballast forces a
	// snapshot.
	ballastSize, ballastWrites = 30 << 10, 24
)

var viewRequests = []string{"MULTI", "KEYS *", "HKEYS c:hash", "SMEMBERS c:set", "ZRANGE c:zset 0 -1", "LRANGE c:list 0 -1",
	"XRANGE c:stream - +", "MGET r1 r2 r3 r4 r5", "EXEC"}

// A powerClient is the only client of a node in a plan with persistent regions.
type powerClient struct {
	*rand.Rand
	c      *cluster
	life   *incarnation
	conn   *respConn
	serial int
}

// startPowerClient starts a node's client, which begins to work as soon as the node is ready.
func (c *cluster) startPowerClient(l *incarnation) {
	u := &powerClient{Rand: rand.New(rand.NewPCG(c.p.Seed, uint64(l.number))), c: c, life: l}
	c.acting.Go(func() {
		for pause := time.Millisecond; u.goesOn() && !l.wasReady(); pause = min(2*pause, 100*time.Millisecond) {
			time.Sleep(pause)
		}
		if !u.goesOn() {
			return
		}
		c.note(fmt.Sprint(l, " serves"))
		c.mu.Lock()
		l.power.serves = c.now()
		c.mu.Unlock()
		if l.host == c.p.Set.Bystander || !u.dial() {
			return
		}
		defer u.conn.Close()
		u.view()
		for u.rest(); u.goesOn(); u.rest() {
			u.act()
		}
	})
}

func (u *powerClient) goesOn() bool { return u.c.now() < u.c.p.End && !u.life.leaving.Load() }

func (u *powerClient) dial() bool {
	conn, err := u.c.dialRESP(u.life)
	u.conn = conn
	return err == nil
}

// rest sleeps between two requests. It sleeps less just before a step, because the last writes
// before a failure are the ones at risk.
func (u *powerClient) rest() {
	const lead = 1300 * time.Millisecond
	pause, steps := time.Duration(u.Int64N(int64(1500*time.Millisecond))), u.c.p.Steps
	next := slices.IndexFunc(steps, func(s Step) bool { return s.At > u.c.now() && s.Verb != "start" })
	if next >= 0 && steps[next].At-u.c.now() < lead+pause {
		pause /= 5
	}
	time.Sleep(pause + time.Microsecond)
	u.c.noteWarnings(u.life)
}

func (u *powerClient) act() {
	switch draw := u.IntN(100); {
	case draw < 48:
		u.write()
	case draw < 78:
		u.remove()
	case draw < 83:
		u.prolong()
	case draw < 90:
		u.count()
	default:
		u.view()
	}
}

// send sends requests as one pipeline, and records them as one call. The call's reply is the first
// error, or else the last reply.
func (u *powerClient) send(requests ...string) *call {
	c := u.c
	o := &call{life: u.life, request: strings.Join(requests, "; "), began: c.now()}
	replies, err := u.conn.pipeline(requests...)
	o.ended, o.err = c.now(), err
	for _, reply := range replies {
		if !o.refused() {
			o.reply = reply
		}
	}
	if err != nil && u.goesOn() {
		u.conn.Close()
		conn, _ := c.dialRESP(u.life)
		if conn != nil {
			*u.conn = *conn
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if u.life.ended != 0 && u.life.how != "stop" {
		o.err = errKilled
	}
	c.trace.add(o.String())
	c.ordered.calls = append(c.ordered.calls, o)
	return o
}

// carryOut sends the requests of a change that is already recorded, and stores their outcome in it.
func (u *powerClient) carryOut(ch *change, requests ...string) {
	o := u.send(requests...)
	u.c.mu.Lock()
	defer u.c.mu.Unlock()
	ch.call, ch.effective = o, o.answered() && o.reply != "0"
}

func (u *powerClient) newChange() *change {
	return &change{call: &call{life: u.life, began: u.c.now(), ended: never, err: errKilled}, held: map[*incarnation]time.Duration{}}
}

func (u *powerClient) write() {
	u.serial++
	name := fmt.Sprint(u.life, "-", u.serial)
	it := &item{name: name, parts: []string{name}, undo: "DEL " + name, written: u.newChange()}
	forms := [][2]string{ // pairs of write and removal requests; @ stands for the item's name
		{"SET @ 1", "DEL @"},
		{fmt.Sprint("SET @ 1 PX ", longLife.Milliseconds()), "DEL @"},
		{fmt.Sprint("MULTI;HSET @ user 1;PEXPIRE @ ", longLife.Milliseconds(), ";EXEC"), "DEL @"},
		{"SADD @ a b", "DEL @"},
		// The anchor keeps the hash alive, since removing it would also remove later fields.
		{"HSET c:hash anchor 1 @ 1", "HDEL c:hash @"},
		{"SADD c:set @", "SREM c:set @"},
		{"ZADD c:zset 1 @", "ZREM c:zset @"},
		{"RPUSH c:list @", "LREM c:list 1 @"},
		{"XADD c:stream * @ 1", "XDEL c:stream "},
		{"MULTI;SET @ 1;SADD c:set @b;RPUSH c:list @c;EXEC", ""},
		{"SET @ 1 PX ", ""},
	}
	form := forms[u.IntN(len(forms))]
	request := strings.ReplaceAll(form[0], "@", name)
	it.undo = strings.ReplaceAll(form[1], "@", name)
	switch {
	case strings.HasSuffix(request, "PX "):
		it.ttl = time.Duration(3+u.IntN(40)) * time.Second
		request += fmt.Sprint(it.ttl.Milliseconds())
	// Give each host its own milliseconds, because two hosts would generate the same stream ID
	// within one millisecond.
	case strings.HasPrefix(request, "XADD"):
		time.Sleep(time.Duration((int64(MaxNodes+u.life.host)-time.Now().UnixMilli()%MaxNodes)%MaxNodes) * time.Millisecond)
	case it.undo == "":
		it.parts = []string{name, name + "b", name + "c"}
	}
	u.c.mu.Lock()
	u.c.power.items = append(u.c.power.items, it)
	u.c.mu.Unlock()
	u.carryOut(it.written, strings.Split(request, ";")...)
}

// choose picks a written item whose slot is empty, and records a new change in that slot. slot
// returns nil for unsuitable items. Old items are preferred, because the hosts that are down have
// them too.
func (u *powerClient) choose(slot func(*item) **change) (*item, *change) {
	u.c.mu.Lock()
	defer u.c.mu.Unlock()
	open := slices.DeleteFunc(slices.Clone(u.c.power.items), func(it *item) bool {
		return !it.written.effective || slot(it) == nil || *slot(it) != nil
	})
	if len(open) == 0 {
		return nil, nil
	}
	it := open[min(u.IntN(len(open)), u.IntN(len(open)))]
	*slot(it) = u.newChange()
	return it, *slot(it)
}

func (u *powerClient) remove() {
	it, ch := u.choose(func(it *item) **change {
		if it.undo == "" {
			return nil
		}
		return &it.removed
	})
	switch {
	case it == nil:
	case strings.HasPrefix(it.undo, "XDEL"):
		u.carryOut(ch, it.undo+it.written.reply)
	default:
		u.carryOut(ch, it.undo)
	}
}

func (u *powerClient) prolong() {
	it, ch := u.choose(func(it *item) **change {
		if u.c.now()+2*spreadTime > it.written.began+it.ttl {
			return nil
		}
		return &it.prolonged
	})
	if it != nil {
		u.carryOut(ch, fmt.Sprint("PEXPIRE ", it.name, " ", longLife.Milliseconds()))
	}
}

// count overwrites the key of this host with its next number.
func (u *powerClient) count() {
	ch, host := u.newChange(), u.life.host
	u.c.mu.Lock()
	number := len(u.c.power.counters[host])
	u.c.power.counters[host] = append(u.c.power.counters[host], ch)
	u.c.mu.Unlock()
	u.carryOut(ch, fmt.Sprintf("SET r%d %s", host, counterWord(host, number)))
}

func counterWord(host, number int) string { return fmt.Sprintf("r%d=%d", host, number) }

func (u *powerClient) view() {
	u.c.noteWarnings(u.life)
	v := &dataView{call: u.send(viewRequests...), words: map[string]bool{}}
	if !v.answered() {
		return
	}
	for word := range strings.FieldsSeq(v.reply) {
		v.words[word] = true
	}
	u.c.noteWarnings(u.life)
	u.c.mu.Lock()
	defer u.c.mu.Unlock()
	v.request = "view"
	v.ready = u.life.power.warned == 0 || u.life.power.warned < v.began-mergeTime
	u.c.power.views = append(u.c.power.views, v)
}

// writeBallast overwrites one key until the logs are long enough to be replaced by snapshots.
func (c *cluster) writeBallast() {
	nodes := c.dataNodes()
	i := slices.IndexFunc(nodes, func(l *incarnation) bool { return l.wasReady() && l.host != c.p.Set.Bystander })
	if i < 0 {
		return
	}
	conn, err := c.dialRESP(nodes[i])
	if err != nil {
		return
	}
	defer conn.Close()
	request := "SET ballast " + strings.Repeat("x", ballastSize)
	for range ballastWrites {
		conn.pipeline(request)
		time.Sleep(5 * time.Millisecond)
	}
}
