// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"lateral"
	"lateral/internal/base/cache"
)

// The clients on all hosts compete for these objects:
//
//	count   a counter, by INCR
//	go      a counter, by Modify of the Go API
//	ledger  the counter n in both databases and the list c:log, which change together: by MULTI, by a
//	        script, or under WATCH
//	lock    SET NX, a script that compares and deletes, and GETDEL
//	queue   RPUSH, LPOP and BLPOP of c:queue
//	idle    a key that is never written, so that its reads have nothing to wait for
//	session keys that are written once and removed once, by RESP or the Go API

// A callKind is the operation that a call performs on its object.
type callKind int

const (
	note callKind = iota // not a request, but a remark in the history
	increment
	incrementFrom // under WATCH; it fails unless the counter is arg
	acquire
	release
	steal
	push
	pop
	blockingPop
	create
	remove
	read
	claim // a worker takes a job
	finish
	cachePage // a write of a key that may be evicted
	withdraw  // the amount arg from the cash of the bank
	update    // any other write
)

// A call is one client request to a database, together with its outcome.
type call struct {
	life         *incarnation
	object       string
	kind         callKind
	arg          string // the value that it adds, or its key
	seen         string // for incrementFrom, the counter value that was read
	watched      *call  // for incrementFrom, the call that sent WATCH
	request      string
	began, ended time.Duration
	waits        time.Duration // timeout of a blocking command
	retries      time.Duration // time spent in all attempts except the longest
	ready        bool          // its node had been ready before
	unleased     bool          // its node had no lease when the call began
	// unwitnessed is set if the host that is primary when the call ends was not in sync when the
	// call began.
	unwitnessed bool
	// deposed is set if the call was a read or ran on the primary, and the primary changed
	// meanwhile.
	deposed bool
	crossed bool // the primary changed during the call
	// continues is set if the call follows a refused pipeline so closely that the server treats it
	// as part of that pipeline.
	continues bool

	mayGiveUp   bool // see cluster.mayGiveUp
	abandoned   bool // its client has hung up after its timeout
	unreachable bool // the primary was dead, with no successor, throughout the call

	place int // ledger position of an unanswered write, or notRun

	reply string
	err   error // if set, the call may or may not have taken effect
}

// refused reports whether the call has been answered with an error, and so has had no effect.
func (o *call) refused() bool { return o.err == nil && isError(o.reply) }

// isError reports whether a reply is an error, as opposed to a negative number.
func isError(reply string) bool {
	return len(reply) > 1 && reply[0] == '-' && !unicode.IsDigit(rune(reply[1]))
}

func isLoading(reply string) bool { return strings.HasPrefix(reply, "-LOADING") }

func (o *call) answered() bool { return o.err == nil && !o.refused() }

func (o *call) String() string {
	if o.kind == note && o.life == nil {
		return fmt.Sprint(o.began, " ", o.request)
	}
	outcome := o.reply
	if o.err != nil {
		outcome = o.err.Error()
	}
	return fmt.Sprintf("%v..%v %s %.90s: %.200s", o.began, o.ended, o.life, o.request, outcome)
}

// An application is one client on a host, which sends one call at a time.
type application struct {
	*rand.Rand
	c       *cluster
	life    *incarnation
	name    string
	serial  int
	conn    *respConn     // nil until it is needed, and after it has failed
	timeout time.Duration // 0 if it waits for every reply
	holds   string        // its last token for the lock

	hasGroup     bool          // it knows that the consumer group exists
	refusedUntil time.Duration // see call.continues
}

// startClients starts the database clients of a node. They exit when the node terminates or the
// plan ends.
func (c *cluster) startClients(l *incarnation) {
	jobs := []func(*application){(*application).write, (*application).write, (*application).read, (*application).consume}
	if c.p.isDefault() {
		jobs = []func(*application){(*application).write, (*application).work, (*application).useTTL, (*application).inspect, (*application).takeJob, (*application).poll}
	}
	if c.p.isLight(l.host) {
		jobs = append(jobs, (*application).read, (*application).inspect)
	}
	if c.p.Set.Timeout > 0 {
		jobs = append(jobs, (*application).writeImpatiently)
	}
	if c.p.Set.Functions && c.p.isDefault() {
		jobs = append(jobs, (*application).useFunctions)
	}
	if c.p.Set.Redis88 && c.p.isDefault() {
		jobs = append(jobs, (*application).useRedis88)
	}
	if c.p.Set.Abandons {
		jobs = append(jobs, (*application).changeImpatiently)
	}
	for i, job := range jobs {
		draw := rand.New(rand.NewPCG(c.p.Seed, uint64(l.number*len(jobs)+i)))
		a := &application{Rand: draw, c: c, life: l, name: fmt.Sprint(l, "-", i)}
		c.acting.Go(func() {
			defer a.hangUp()
			for a.rest(); !c.ordered.over.Load() && c.at(l.host) == l && l.closing.Load() == 0; a.rest() {
				job(a)
			}
		})
	}
}

// rest sleeps between two calls. It sleeps only briefly around the plan's steps, so that many calls
// overlap each fault.
func (a *application) rest() {
	const lead = 20 * time.Millisecond
	c := a.c
	slowness := time.Duration(max(1, c.p.Set.Slowness))
	pause := time.Duration(a.Int64N(int64(slowness * 400 * time.Millisecond)))
	next := slices.IndexFunc(c.p.Steps, func(s Step) bool { return s.At > max(c.planTime(), loadTime) })
	if next >= 0 {
		pause = min(pause, c.p.Steps[next].At-lead-c.planTime())
	}
	if c.now() < time.Duration(c.ordered.excited.Load()) {
		pause = 0
	}
	time.Sleep(max(pause, 0) + time.Duration(1+a.Int64N(int64(slowness*8*time.Millisecond))))
	time.Sleep(time.Duration(c.hosts[a.life.host].idle.Load()) - c.now())
}

func (a *application) hangUp() {
	if a.conn != nil {
		a.conn.Close()
		a.conn = nil
	}
}

func (a *application) unique() string {
	a.serial++
	return fmt.Sprint(a.name, "-", a.serial)
}

var errKilled = errors.New("its process has been killed")

// record runs a call, and adds it to the history.
func (a *application) record(o *call, do func() (string, error)) *call {
	c := a.c
	time.Sleep(time.Duration(c.ordered.quiet.Load()) - c.now())
	o.life, o.began, o.ready = a.life, c.now(), a.life.wasReady()
	primary, led := a.life.primary()
	viewBefore := a.life.view()
	o.unleased = viewBefore != nil && !a.life.replicator().Reads.HasLease()
	o.reply, o.err = do()
	successor, _ := a.life.primary()
	o.crossed = successor != primary
	o.deposed = (led || o.kind == read) && o.crossed
	o.unwitnessed = viewBefore != nil && !viewBefore.IsInSync(successor)
	o.ended = c.now()
	if o.ended-o.began > o.waits+200*time.Millisecond { // a long wait has just ended, so send more calls now
		c.speedUpClients()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ordered.calls = append(c.ordered.calls, o)
	c.trace.add(o.String())
	return o
}

// pipelineGap is the longest pause between two parts of one pipeline.
const pipelineGap = 100 * time.Millisecond

// send sends requests as one pipeline, and records them as one call. The call's reply is the last
// reply for a transaction. Otherwise it is the first error, or all replies joined by spaces.
func (a *application) send(o *call, requests ...string) *call {
	o.request = strings.Replace(strings.Join(requests, "; "), batchScript, "script ", 1)
	return a.record(o, func() (string, error) {
		o.continues = a.conn != nil && o.began < a.refusedUntil
		replies, err := a.pipeline(requests)
		if err != nil {
			a.hangUp()
			return "", err
		}
		if (len(requests) > 1 || o.continues) && slices.ContainsFunc(replies, isLoading) {
			a.refusedUntil = a.c.now() + pipelineGap
		}
		if slices.Contains(requests, "EXEC") {
			return replies[len(replies)-1], nil
		}
		if i := slices.IndexFunc(replies, isError); i >= 0 {
			return replies[i], nil
		}
		return strings.Join(replies, " "), nil
	})
}

func (a *application) pipeline(requests []string) (replies []string, err error) {
	if a.conn == nil {
		if a.c.at(a.life.host) != a.life {
			return nil, errKilled
		}
		a.conn, err = a.c.dialRESP(a.life)
	}
	if err != nil {
		return nil, err
	}
	a.conn.timeout = a.timeout
	return a.conn.pipeline(requests...)
}

// embedded runs and records a call through the Go API, on database 0.
func (a *application) embedded(o *call, do func(*lateral.Region[string]) (string, error)) *call {
	return a.record(o, func() (string, error) {
		defer enterProcess(enterProcess(a.life.process()))
		region, err := lateral.In(a.life.node, a.c.p.Set.Regions[0], lateral.Text)
		if err != nil {
			return "", err
		}
		reply, err := do(region)
		switch {
		case a.life.out.dead.Load():
			return "", errKilled
		case errors.Is(err, cache.ErrLoading):
			return "-LOADING " + err.Error(), nil
		case refusedByTier(err):
			return "-ERR " + err.Error(), nil
		}
		return reply, err
	})
}

const (
	ledgerScript = `EVAL "local n = redis.call('INCR', KEYS[1]) local items = redis.call('RPUSH', KEYS[2], ARGV[1]) ` +
		`redis.call('SELECT', 1) return {n, items, redis.call('INCR', KEYS[1])}" 2 n c:log `
	releaseScript = `EVAL "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0" 1 lock `
)

func ledgerTransaction(id string) []string {
	return []string{"MULTI", "INCR n", "RPUSH c:log " + id, "SELECT 1", "INCR n", "SELECT 0", "EXEC"}
}

func (a *application) write() {
	id := a.unique()
	switch a.IntN(12) {
	case 0:
		a.send(&call{object: "count", kind: increment}, "INCR count")
	case 1:
		a.modify()
	case 2, 3:
		a.send(&call{object: "ledger", kind: increment, arg: id}, ledgerTransaction(id)...)
	case 4:
		a.send(&call{object: "ledger", kind: increment, arg: id}, ledgerScript+id)
	case 5:
		a.compareAndSet(id)
	case 6, 7:
		a.useLock(id)
	case 8, 9:
		a.send(&call{object: "queue", kind: push, arg: id}, "RPUSH c:queue "+id)
	default:
		a.useSession(id)
	}
}

// modify increments a counter with Region.Modify, which retries after each conflict. The latency
// limits are per request, so they apply only to the longest attempt.
func (a *application) modify() {
	o := &call{object: "go", kind: increment, request: "Modify go"}
	a.embedded(o, func(r *lateral.Region[string]) (string, error) {
		began := a.c.now()
		last, longest := began, time.Duration(0)
		lap := func() {
			now := a.c.now()
			last, longest = now, max(longest, now-last)
			o.retries = now - began - longest
		}
		defer lap()
		return r.Modify(a.c.ctx(), "go", func(old string, _ bool) (string, error) {
			lap()
			return strconv.Itoa(countOf(old) + 1), nil
		})
	})
}

// countOf parses a counter's value. It returns 0 for a missing key.
func countOf(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

func (a *application) compareAndSet(id string) {
	watched := a.send(&call{object: "ledger", kind: read}, "WATCH n", "GET n")
	if !watched.answered() {
		a.hangUp()
		return
	}
	seen := countOf(strings.TrimPrefix(watched.reply, "OK "))
	o := &call{object: "ledger", kind: incrementFrom, arg: id, seen: strconv.Itoa(seen), watched: watched}
	a.send(o, ledgerTransaction(id)...)
}

func (a *application) useLock(id string) {
	switch {
	case a.holds != "":
		a.send(&call{object: "lock", kind: release, arg: a.holds}, releaseScript+a.holds)
		a.holds = ""
	case a.IntN(4) == 0: // steal the lock, since its holder may have terminated
		a.send(&call{object: "lock", kind: steal}, "GETDEL lock")
	default:
		o := a.send(&call{object: "lock", kind: acquire, arg: id}, "SET lock "+id+" NX")
		if o.reply == "OK" {
			a.holds = id
		}
	}
}

// useSession creates a session, or removes a session that any host created. Some values are large
// enough to overflow a small log.
func (a *application) useSession(id string) {
	c, old := a.c, ""
	c.mu.Lock()
	if all := c.ordered.sessions; len(all) > 0 && a.IntN(3) > 0 {
		old, c.ordered.sessions = all[0], all[1:]
	}
	c.mu.Unlock()
	o := &call{object: "session", kind: create, arg: cmp.Or(old, "s"+id)}
	c.ordered.session.Store(&o.arg)
	value := strings.Repeat("x", []int{1, 1, 1, 20_000}[a.IntN(4)])
	if c.p.Set.FullMemory { // keep sessions small, so that none has to be evicted
		value = "x"
	}
	switch inGo := a.IntN(2) == 0; {
	case old != "" && inGo:
		o.kind, o.request = remove, "Take "+old
		a.embedded(o, func(r *lateral.Region[string]) (string, error) {
			_, found, err := r.Take(c.ctx(), old)
			return map[bool]string{false: "0", true: "1"}[found], err
		})
	case old != "":
		o.kind = remove
		a.send(o, "DEL "+old)
	case inGo:
		o.request = "Put " + o.arg
		a.embedded(o, func(r *lateral.Region[string]) (string, error) { return "OK", r.Put(c.ctx(), o.arg, value) })
	default:
		a.send(o, "SET "+o.arg+" "+value)
	}
	if o.kind == create && o.answered() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.ordered.sessions = append(c.ordered.sessions, o.arg)
	}
}

func (a *application) consume() {
	if a.IntN(4) == 0 {
		a.send(&call{object: "queue", kind: pop}, "LPOP c:queue")
		return
	}
	waits := time.Duration(1+a.IntN(20)) * 50 * time.Millisecond
	a.send(&call{object: "queue", kind: blockingPop, waits: waits}, fmt.Sprint("BLPOP c:queue ", waits.Seconds()))
}

func (a *application) read() {
	switch a.IntN(9) {
	case 0:
		a.send(&call{object: "count", kind: read}, "GET count")
	case 1:
		a.readGo()
	case 2:
		a.send(&call{object: "lock", kind: read}, "GET lock")
	case 3:
		a.send(&call{object: "queue", kind: read}, "LRANGE c:queue 0 -1")
	case 4:
		a.send(&call{object: "idle", kind: read}, "GET idle")
	case 5:
		a.readSession()
	default:
		a.send(&call{object: "ledger", kind: read}, ledgerReads...)
	}
}

func (a *application) readGo() {
	a.embedded(&call{object: "go", kind: read, request: "Get go"}, func(r *lateral.Region[string]) (string, error) {
		value, _, err := r.Get(a.c.ctx(), "go")
		return value, err
	})
}

var ledgerReads = transaction("GET n", "LLEN c:log", "SELECT 1", "GET n", "SELECT 0")

// readSession reads the session whose creation or removal began most recently.
func (a *application) readSession() {
	if key := a.c.ordered.session.Load(); key != nil {
		a.send(&call{object: "session", kind: read, arg: *key}, "EXISTS "+*key)
	}
}

// require sends writes, and reports a violation unless they are acknowledged.
func (a *application) require(requests ...string) *call {
	o := a.send(ownWrite(), requests...)
	if !o.answered() {
		a.c.reportViolation("availability: %s", o)
	}
	return o
}
