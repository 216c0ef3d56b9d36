// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/commandcodec"
	"lateral/internal/base/sleep"
	"lateral/internal/regions/exact/consensus"
)

// Config describes a region. The limits and attributes of the leader count.
type Config struct {
	Name       string
	MaxObjects int   // < 0 is unbounded
	MaxBytes   int64 // of keys and values
	Attr       *cache.Attributes
	LocalReads bool

	Check  func(cache.Command) error // the limits of keys and values
	Notify func(cache.Event)         // of committed changes; must not block or call back
	// Wrote gets the key of each put and removal that this member commits as the leader, under the same rule. It may be nil.
	Wrote func(key string)

	// Weigh estimates the heap of a key and its value. Grown is called with each change of the sum,
	// and must not block or call back. Both may be nil.
	Weigh func(*cache.Element) int64
	Grown func(bytes int64)
	// Room is called while a copy of the region arrives, with what that adds to the sum so far. An error
	// ends the transfer, and the member stays out of the group until it tries again. It may be nil.
	Room func(bytes int64) error

	Group     consensus.Config // without Machine
	Transport consensus.Transport
	Log       *slog.Logger
}

// A Handler executes a request of Region.Call on the leader, within Tx.Atomically.
type Handler func(tx *Tx, request []byte) (reply []byte)

// A Region is one member's part of an exact region. Its methods may be called concurrently.
type Region struct {
	Group *consensus.Group

	c            Config
	name         string // host/service
	handler      atomic.Pointer[Handler]
	outdated     atomic.Pointer[string] // see Outdated
	hits, misses atomic.Uint64
	refusedBytes atomic.Int64 // the bytes that the last write beyond MaxBytes needed
	scratch      []byte       // for the effects of the current batch

	mu      sync.Mutex // guards the fields below
	state   *state
	stats   cache.Stats
	leads   bool // as of the last batch
	waiters map[string][]chan struct{}
}

// New returns an empty region. Its Group must be opened and run.
func New(c Config) *Region {
	r := &Region{c: c, scratch: make([]byte, scratchBytes), state: newState(), waiters: map[string][]chan struct{}{}}
	r.name = c.Group.Host + "/" + c.Group.Service
	r.state.weigh = c.Weigh
	c.Group.Machine = stateMachine{r}
	if c.Group.Disk != nil {
		c.Group.Disk.State = diskState{stateMachine{r}}
	}
	r.Group = consensus.New(c.Group, c.Transport, c.Log)
	return r
}

func (r *Region) clone() *state {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.clone()
}

// Local returns this member's copy, which may be stale, for one read.
func (r *Region) Local() *Tx {
	r.mu.Lock()
	defer r.mu.Unlock()
	return &Tx{r: r, state: newWriteBuffer(r.state, &r.mu), now: r.Group.Now(), local: true}
}

// ReadsLocally reports whether reads are to use Local: the settings say so, and there is a copy.
func (r *Region) ReadsLocally() bool {
	return r.c.LocalReads && !r.c.Group.Witness && r.Group.Now() != 0
}

// Do carries out a command.
func (r *Region) Do(ctx context.Context, c *cache.Command) (rep cache.Reply, err error) {
	switch reads := c.Op == cache.Get || c.Op == cache.Keys || c.Op == cache.GetMatching; {
	case r.c.Group.Witness:
		_, err = r.Result(nil, consensus.ErrWitness)
	case reads && (c.Origin == cache.LocalOnly || r.ReadsLocally() && c.Token.IsZero()):
		rep, err = r.Local().Do(*c)
	case c.Origin != cache.Application:
		err = fmt.Errorf("%w: region %s is exact: a %s cannot be limited to one node", errors.ErrUnsupported, r.c.Name, c.Op)
	case c.SeenAttr != nil:
		err = fmt.Errorf("%w: SeenAttr in the exact region %s", errors.ErrUnsupported, r.c.Name)
	default:
		rep, err = r.send(ctx, c)
	}
	if c.Op == cache.Get && err == nil {
		r.Count(uint64(commandcodec.Flag(rep.Found)), uint64(commandcodec.Flag(!rep.Found)))
	}
	return rep, err
}

func (r *Region) send(ctx context.Context, c *cache.Command) (cache.Reply, error) {
	if err := r.c.Check(*c); err != nil {
		return cache.Reply{}, err
	}
	reply, err := r.request(ctx, appendKind(commandcodec.AppendCommand(nil, c), requestCommand, scans(c)))
	if err != nil {
		return cache.Reply{}, err
	}
	return commandcodec.DecodeReply(string(reply))
}

// scans reports whether a command looks at every element.
func scans(c *cache.Command) bool {
	return c.Op == cache.Keys || c.Op == cache.GetMatching || c.Op == cache.RemoveGroup || c.Op == cache.RemoveTag || c.Op == cache.Remove && cache.IsPrefix(c.Key)
}

func (r *Region) request(ctx context.Context, request []byte) (reply []byte, err error) {
	if len(request) > MaxWrite {
		return r.Result(nil, errTooLarge)
	}
	return r.Result(r.Group.Do(ctx, request))
}

// Submit is one attempt of Call without waiting; see consensus.Group.Submit. The arguments of
// done are for Result.
func (r *Region) Submit(request []byte, slow bool, done func([]byte, error)) {
	if request = appendKind(request, requestHandler, slow); len(request) > MaxWrite {
		done(nil, errTooLarge)
	} else {
		r.Group.Submit(request, done)
	}
}

// Result decodes a reply of the group.
func (r *Region) Result(reply []byte, err error) ([]byte, error) {
	if err == nil {
		reply, err = wireErrors.Split(reply)
	}
	if err != nil {
		return nil, fmt.Errorf("region %s: %w", r.c.Name, err)
	}
	return reply, nil
}

// Handle sets the handler. Members without one, such as Go programs that embed a node, pass the
// leadership to a member with one.
func (r *Region) Handle(h Handler) {
	r.handler.Store(&h)
	r.Group.Prefer()
}

// Call has the leader's handler execute a request, which it keeps. The reply must not be changed.
// With slow the leader does not execute it in the goroutine of a link or an event loop.
func (r *Region) Call(ctx context.Context, request []byte, slow bool) (reply []byte, err error) {
	request = appendKind(request, requestHandler, slow)
	for range 100 {
		if reply, err = r.request(ctx, request); !errors.Is(err, ErrNoHandler) {
			break
		}
		sleep.For(ctx, 50*time.Millisecond)
	}
	return reply, err
}

// Changes returns a channel that receives when this member has applied a change to one of the
// keys, until stop is called.
func (r *Region) Changes(keys ...string) (changed <-chan struct{}, stop func()) {
	ch := make(chan struct{}, 1)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, key := range keys {
		r.waiters[key] = append(r.waiters[key], ch)
	}
	return ch, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, key := range keys {
			if r.waiters[key] = slices.DeleteFunc(r.waiters[key], func(c chan struct{}) bool { return c == ch }); len(r.waiters[key]) == 0 {
				delete(r.waiters, key)
			}
		}
	}
}

func (r *Region) notifyLocked(e cache.Event) {
	switch {
	case e.Kind == cache.Expired:
		r.stats.Expired++
	case e.Kind == cache.Missed:
	case !r.leads:
		r.stats.Received++
	case e.Kind == cache.Written:
		r.stats.Puts++
		r.reportWrite(e.Element.Key)
	case e.Kind == cache.Removed:
		r.stats.Removes++
		r.reportWrite(e.Element.Key)
	}
	r.c.Notify(e)
	wake(r.waiters[e.Element.Key])
	if e.Kind == cache.Missed || e.Kind == cache.Removed && (e.Op != cache.Remove || cache.IsPrefix(e.Element.Key)) {
		for _, waiters := range r.waiters {
			wake(waiters)
		}
	}
}

func (r *Region) reportWrite(key string) {
	if r.c.Wrote != nil && key != "" {
		r.c.Wrote(key)
	}
}

func wake(waiters []chan struct{}) {
	for _, ch := range waiters {
		sleep.Wake(ch)
	}
}

func (r *Region) reportGrowth(bytes int64) {
	if bytes != 0 && r.c.Grown != nil {
		r.c.Grown(bytes)
	}
}

// Memory returns the sum of the weights of the elements.
func (r *Region) Memory() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.weight
}

// Expiring counts the elements that have a lifetime.
func (r *Region) Expiring() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.byExpiry.Len()
}

// Count adds to the counters of reads.
func (r *Region) Count(hits, misses uint64) {
	r.hits.Add(hits)
	r.misses.Add(misses)
}

// Describe fills in size, counters and group. A write counts on the leader, and as received elsewhere.
func (r *Region) Describe(st *cache.RegionStatus) {
	r.mu.Lock()
	defer r.mu.Unlock()
	st.Elements, st.Bytes, st.Stats, st.Exact = r.state.byHash.Len(), r.state.bytes, r.stats, new(r.Group.Status())
	st.Stats.Hits, st.Stats.Misses = r.hits.Load(), r.misses.Load()
	st.Mode, st.Policy, st.MaxObjects = coherence.Exact.String(), "none", r.c.MaxObjects
	needed := min(r.refusedBytes.Load(), r.c.MaxBytes/4) // a region with room is not full because of one outsized write
	switch {
	case r.c.MaxObjects >= 0 && st.Elements >= r.c.MaxObjects:
		st.Full = fmt.Sprintf("it has %d keys (MaxObjects)", st.Elements)
	case st.Bytes+max(needed, 1) > r.c.MaxBytes:
		st.Full = fmt.Sprintf("it has %d of %d bytes (MaxBytes)", st.Bytes, r.c.MaxBytes)
	}
}

// wireErrors are the errors that keep their identity on the way. Wire numbers: only append.
var wireErrors = commandcodec.Errors{ErrNoHandler, cache.ErrFull, cache.ErrTooLarge}
