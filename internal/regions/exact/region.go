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

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/commandcodec"
	"lateral/internal/base/sleep"
	"lateral/internal/regions/exact/consensus"
)

// Config describes a region. If members differ in their limits or attributes, the leader's settings
// apply.
type Config struct {
	Name       string
	MaxObjects int   // negative means unlimited
	MaxBytes   int64 // limit on the total size of keys and values
	Attr       *cache.Attributes
	LocalReads bool

	Check func(cache.Command) error // validates a command against the limits for keys and values
	// called for each committed change; must not block or call into the Region
	Notify func(cache.Event)
	// Wrote, if not nil, is called with the key of each put and removal that this member commits as
	// the leader. It must not block or call into the Region.
	Wrote func(key string)

	// Weigh estimates the heap memory of a key and its value, in bytes. Grown is called with each
	// change in the region's total, and must not block or call into the Region. Both may be nil.
	Weigh func(*cache.Element) int64
	Grown func(bytes int64)
	// CheckFreeMemory, if not nil, checks that there is enough free memory while a snapshot is being loaded.
	// bytes is how much more the partly loaded state weighs than the current state. An error aborts
	// the transfer, and the member stays outside the group until it retries.
	CheckFreeMemory func(bytes int64) error

	Group     consensus.Config // New fills in Group.Machine
	Transport consensus.Transport
	Log       *slog.Logger
}

// A Handler executes a request that was passed to Region.Call. It runs on the leader, and makes its
// writes within Tx.Atomically.
type Handler func(tx *Tx, request []byte) (reply []byte)

// A Region is one member's replica of an exact region. It is safe for concurrent use.
type Region struct {
	Group *consensus.Group

	c            Config
	name         string // host/service
	handler      atomic.Pointer[Handler]
	hits, misses atomic.Uint64
	// growth in bytes of the last write that was rejected because of MaxBytes
	refusedBytes atomic.Int64
	scratch      []byte // reusable buffer for the effects of the current batch

	mu    sync.Mutex // guards the fields below
	state *state
	stats cache.Stats
	leads bool // whether this member was the leader when it applied the last batch
	// waiters holds the channels that Changes has registered, by key.
	waiters map[string][]chan struct{}
}

// New returns an empty region. The caller must call Open and Run on its Group.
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

// Local returns a Tx for a single read of this member's own state, which may be stale.
func (r *Region) Local() *Tx {
	r.mu.Lock()
	defer r.mu.Unlock()
	return &Tx{r: r, state: newWriteBuffer(r.state, &r.mu), now: r.Group.Now(), local: true}
}

// ReadsLocally reports whether reads should use Local: Config.LocalReads is set, and this member
// has received the region's data.
func (r *Region) ReadsLocally() bool {
	return r.c.LocalReads && !r.c.Group.Witness && r.Group.Now() != 0
}

// Do executes a command. Reads that may be stale are served from this member's state. Other
// commands are sent to the leader.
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

// scans reports whether c has to visit every element of the region.
func scans(c *cache.Command) bool {
	return c.Op == cache.Keys || c.Op == cache.GetMatching || c.Op == cache.RemoveGroup || c.Op == cache.RemoveTag || c.Op == cache.Remove && cache.IsPrefix(c.Key)
}

func (r *Region) request(ctx context.Context, request []byte) (reply []byte, err error) {
	if len(request) > MaxWrite {
		return r.Result(nil, errTooLarge)
	}
	return r.Result(r.Group.Do(ctx, request))
}

// Submit sends a request to the leader's Handler without waiting for the reply, and does not retry
// after ErrNoHandler. The callback done should decode its arguments with Result. See also
// consensus.Group.Submit.
func (r *Region) Submit(request []byte, slow bool, done func([]byte, error)) {
	if request = appendKind(request, requestHandler, slow); len(request) > MaxWrite {
		done(nil, errTooLarge)
	} else {
		r.Group.Submit(request, done)
	}
}

// Result decodes a raw reply from the Raft group into a payload or an error.
func (r *Region) Result(reply []byte, err error) ([]byte, error) {
	if err == nil {
		reply, err = wireErrors.Split(reply)
	}
	if err != nil {
		return nil, fmt.Errorf("region %s: %w", r.c.Name, err)
	}
	return reply, nil
}

// Handle sets the Handler, and marks this member as a preferred leader. Members without a Handler,
// such as Go programs that embed a node, transfer the leadership to a member that has one.
func (r *Region) Handle(h Handler) {
	r.handler.Store(&h)
	r.Group.Prefer()
}

// Call executes request in the leader's Handler and returns the reply. Call takes ownership of
// request, and the caller must not modify the reply. Set slow for a request that may take long, so
// that the leader does not execute it on the goroutine of a link or an event loop.
func (r *Region) Call(ctx context.Context, request []byte, slow bool) (reply []byte, err error) {
	request = appendKind(request, requestHandler, slow)
	// A leader without a Handler is about to transfer the leadership, so retry for about five
	// seconds.
	for range 100 {
		if reply, err = r.request(ctx, request); !errors.Is(err, ErrNoHandler) {
			break
		}
		sleep.For(ctx, 50*time.Millisecond)
	}
	return reply, err
}

// Changes returns a channel that is signaled whenever this member applies a change to one of keys.
// Call stop to unsubscribe.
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

// notifyLocked counts a committed change, passes it to Config.Notify, and wakes the callers of
// Changes that it may affect.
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
	// A loaded snapshot (cache.Missed) or a bulk removal may have changed any key.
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

// Memory returns the estimated heap memory of all elements, in bytes.
func (r *Region) Memory() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.weight
}

// Expiring returns the number of elements that have an expiry time.
func (r *Region) Expiring() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.byExpiry.Len()
}

// Count adds to the region's hit and miss counters.
func (r *Region) Count(hits, misses uint64) {
	r.hits.Add(hits)
	r.misses.Add(misses)
}

// Describe fills in the region's size, counters and Raft status. A write counts as a put or removal
// on the leader, and as received on the other members.
func (r *Region) Describe(st *cache.RegionStatus) {
	r.mu.Lock()
	defer r.mu.Unlock()
	st.Elements, st.Bytes, st.Stats, st.Exact = r.state.byHash.Len(), r.state.bytes, r.stats, new(r.Group.Status())
	st.Stats.Hits, st.Stats.Misses = r.hits.Load(), r.misses.Load()
	st.Mode, st.Policy, st.MaxObjects = coherence.Exact.String(), "none", r.c.MaxObjects
	// The region counts as full if the last rejected write would still not fit. Cap that write's
	// size, so that one oversized write does not make a mostly empty region look full.
	needed := min(r.refusedBytes.Load(), r.c.MaxBytes/4)
	switch {
	case r.c.MaxObjects >= 0 && st.Elements >= r.c.MaxObjects:
		st.Full = fmt.Sprintf("it has %d keys (MaxObjects)", st.Elements)
	case st.Bytes+max(needed, 1) > r.c.MaxBytes:
		st.Full = fmt.Sprintf("it has %d of %d bytes (MaxBytes)", st.Bytes, r.c.MaxBytes)
	}
}

// wireErrors lists the errors that errors.Is still recognizes after they have been sent to another
// member. Their positions are part of the wire format, so only append to the list.
var wireErrors = commandcodec.Errors{ErrNoHandler, cache.ErrFull, cache.ErrTooLarge}
