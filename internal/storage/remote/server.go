// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valkey-io/valkey-go"

	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/format"
)

// Config configures a Server.
type Config struct {
	// Addrs are host:port of the server, of some nodes of a Cluster, or, with Master, of
	// Sentinels, which are asked for the master with that name.
	Addrs    []string
	Master   string
	Username string
	// Password is called for every connection; nil is none.
	Password func() (string, error)
	// SentinelPassword is for the Sentinels.
	SentinelPassword func() (string, error)
	TLS              *tls.Config // nil: plain
	Database         int         // 0 on a Cluster
	Prefix           string      // of all keys; "" is lateral

	Timeout   time.Duration // of a request; 0 is DefaultTimeout
	Heartbeat time.Duration // between two checks of a tracking connection; 0 is a second
	Silent    time.Duration // a connection without an answer for so long is dead; 0 is DefaultSilent

	// Dial may be nil. It takes the place of the machine's network, and of TLS.
	Dial func(ctx context.Context, addr string) (net.Conn, error)

	GetOnly        bool  // write nothing
	MaxQueued      int   // elements of a region that may be queued; 0 is DefaultQueued
	MaxQueuedBytes int64 // of keys and values; 0 is DefaultQueuedBytes
	MaxValue       int   // bytes; larger values are not written; 0 is DefaultValue

	Now func() time.Time // nil: time.Now
	Log *slog.Logger     // nil: slog.Default()
}

// The defaults of Config.
const (
	DefaultPrefix      = "lateral"
	DefaultTimeout     = time.Second
	DefaultSilent      = 5 * time.Second
	DefaultQueued      = 50_000
	DefaultQueuedBytes = 64 << 20
	DefaultValue       = 8 << 20
)

func (c *Config) fill() {
	c.Prefix = cmp.Or(c.Prefix, DefaultPrefix)
	c.Timeout = cmp.Or(c.Timeout, DefaultTimeout)
	c.Heartbeat = cmp.Or(c.Heartbeat, time.Second)
	c.Silent = cmp.Or(c.Silent, DefaultSilent)
	c.MaxQueued = cmp.Or(c.MaxQueued, DefaultQueued)
	c.MaxQueuedBytes = cmp.Or(c.MaxQueuedBytes, DefaultQueuedBytes)
	c.MaxValue = cmp.Or(c.MaxValue, DefaultValue)
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Log == nil {
		c.Log = slog.Default()
	}
}

// A Server has the connections with one server, one Cluster, or the master of some Sentinels.
// Its methods may be called concurrently.
type Server struct {
	*Dialer
	wake    chan struct{}
	client  atomic.Pointer[valkey.Client]
	down    atomic.Pointer[time.Time] // since when invalidations may be missing; nil: none are
	losses  atomic.Uint64
	broken  atomic.Int64  // until when (ns since 1970) no requests are sent, after one was not answered
	resumed atomic.Uint64 // how often the server came back; changes only under mu

	refused   atomic.Pointer[refusal] // nil: writes are accepted
	replica   atomic.Bool             // the server at a single address has become a replica
	redialled time.Time               // used by Run only, see follow
	single    string                  // used by Run only: the current one of several single servers

	mu       sync.Mutex // guards the fields below
	tiers    map[string]*Tier
	trackers map[string]*tracker
	why      string // why it does not work, "" if it does
	mode     string
	gaps     uint64
}

// notYet is the reason before the first connection.
const notYet = "not connected yet"

// Open returns a Server. Run connects it.
func Open(c Config) *Server {
	s := &Server{Dialer: NewDialer(c), wake: make(chan struct{}, 1), tiers: map[string]*Tier{}, trackers: map[string]*tracker{}, why: notYet}
	now := time.Now()
	s.down.Store(&now)
	return s
}

// Tier returns a region of the server. It receives no events before Attach.
func (s *Server) Tier(c TierConfig) *Tier {
	return &Tier{s: s, c: c, hash: s.c.Prefix + ":" + format.RegionName(c.Region), wake: make(chan struct{}, 1), checks: make(chan struct{}, 1), sweeps: make(chan struct{}, 1),
		queue: newBatch(), writing: newBatch(), settled: make(chan struct{}), floors: format.Floors{}, peers: format.Floors{}, strings: format.Floors{}, swept: format.Floors{}, own: map[string]time.Time{}, check: map[string]struct{}{}}
}

// Attach starts to deliver events to the region. What the region already holds from a previous
// run is compared with the server if the region is replicated; otherwise it must be empty.
func (t *Tier) Attach() {
	t.s.mu.Lock()
	t.s.tiers[format.RegionName(t.c.Region)] = t
	t.s.mu.Unlock()
	if t.c.ByStamp {
		t.mu.Lock()
		t.checkAll = true
		t.mu.Unlock()
		sleep.Wake(t.checks)
	}
}

// Run writes queued changes, verifies and sweeps, until ctx ends. What is queued then is lost:
// see Flush.
func (t *Tier) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { t.writes(ctx) })
	loops.Go(func() { t.verifies(ctx) })
	loops.Go(func() { t.sweepsUp(ctx) })
	loops.Wait()
	t.s.mu.Lock()
	delete(t.s.tiers, format.RegionName(t.c.Region))
	t.s.mu.Unlock()
}

// Run maintains the connections until ctx ends.
func (s *Server) Run(ctx context.Context) {
	tick := time.NewTicker(s.c.Heartbeat)
	defer tick.Stop()
	for ctx.Err() == nil {
		s.look(ctx)
		select {
		case <-ctx.Done():
		case <-s.wake:
		case <-tick.C:
		}
	}
	s.mu.Lock()
	all := slices.Collect(maps.Values(s.trackers))
	s.mu.Unlock()
	for _, t := range all {
		t.end()
	}
	if p := s.client.Swap(nil); p != nil {
		(*p).Close()
	}
}

// look connects if necessary, follows the masters, and ends a gap when all are tracked.
func (s *Server) look(ctx context.Context) {
	if s.client.Load() == nil {
		cl, err := s.connect()
		if err != nil {
			s.say(err)
			return
		}
		s.client.Store(&cl)
		s.mu.Lock()
		s.mode = string(cl.Mode())
		s.mu.Unlock()
		s.warnEvicts(cl)
	}
	s.follow()
	masters, err := s.masters(ctx)
	if err != nil {
		s.say(err)
		if len(masters) == 0 {
			return
		}
	}
	s.track(ctx, masters)
	s.settle(masters)
}

// track maintains one tracker for each master. Every change of the set is a gap.
func (s *Server) track(ctx context.Context, masters []string) {
	s.mu.Lock()
	var over []*tracker
	changed := false
	for addr, t := range s.trackers {
		if !slices.Contains(masters, addr) {
			over, changed = append(over, t), true
			delete(s.trackers, addr)
		}
	}
	for _, addr := range masters {
		if s.trackers[addr] == nil {
			s.trackers[addr], changed = newTracker(ctx, s, addr), true
		}
	}
	s.mu.Unlock()
	if changed {
		s.lost()
	}
	for _, t := range over {
		t.end()
	}
}

// settle ends a gap if every master is tracked. What was found before is dropped first; if a
// connection is lost meanwhile the gap continues.
func (s *Server) settle(masters []string) {
	losses := s.losses.Load()
	since := s.down.Load()
	s.mu.Lock()
	whole, why := true, ""
	for _, addr := range masters {
		if t := s.trackers[addr]; !t.up.Load() {
			whole = false
			if p := t.why.Load(); p != nil { // otherwise the first connection is being made
				why = "no tracking connection with " + addr + ": " + *p
			}
		}
	}
	tiers := slices.Collect(maps.Values(s.tiers))
	s.mu.Unlock()
	if why != "" {
		s.say(errors.New(why))
	}
	if !whole || since == nil {
		return
	}
	for _, t := range tiers {
		t.gap()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.losses.Load() != losses || !s.down.CompareAndSwap(since, nil) {
		return
	}
	s.gaps++
	s.resume()
	if s.why != "" {
		s.c.Log.Info("remote tier: all masters tracked", "servers", strings.Join(masters, ","), "missing_for", time.Since(*since).Round(time.Millisecond))
	}
	s.why = ""
}

// lost is called when invalidations may have been missed, or will be.
func (s *Server) lost() {
	now := time.Now()
	s.mu.Lock() // so that settle does not miss it
	defer s.mu.Unlock()
	s.losses.Add(1)
	s.down.CompareAndSwap(nil, &now)
}

// say records why the server does not work, and logs a new reason.
func (s *Server) say(err error) {
	s.mu.Lock()
	news := s.why != err.Error()
	s.why = err.Error()
	s.mu.Unlock()
	if news {
		s.c.Log.Warn("remote tier: invalidations may be missing", "servers", strings.Join(s.c.Addrs, ","), "error", err)
	}
}

func (s *Server) tracking() bool { return s.down.Load() == nil }

// Since returns since when invalidations may be missing; ok is false if none are.
func (s *Server) Since() (since time.Time, ok bool) {
	if p := s.down.Load(); p != nil {
		return *p, true
	}
	return time.Time{}, false
}

// Losses counts the events after which invalidations may have been missed.
func (s *Server) Losses() uint64 { return s.losses.Load() }

// Silence returns how long ago the oldest of the last successful checks of all masters began; ok
// is false if one has not answered yet.
func (s *Server) Silence() (d time.Duration, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.trackers {
		d = max(d, time.Since(time.Unix(0, t.fresh.Load())))
	}
	return d, s.tracking()
}

// data returns the client for reads and writes. The error wraps ErrDown if there is none, or
// the server did not answer a moment ago.
func (s *Server) data() (valkey.Client, error) {
	p := s.client.Load()
	if p == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		return nil, fmt.Errorf("%w: %s", ErrDown, s.why)
	}
	if until := s.broken.Load(); until != 0 && time.Now().UnixNano() < until {
		return nil, fmt.Errorf("%w: the last request timed out", ErrDown)
	}
	return *p, nil
}

// failed handles an error: after a network error no requests are sent for a while, so that no
// caller waits in vain.
func (s *Server) failed(err error) error {
	if _, answered := valkey.IsValkeyErr(err); answered || err == nil {
		return err
	}
	if !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) { // these may be the caller's
		s.rest()
	}
	return fmt.Errorf("%w: %w", ErrDown, err)
}

// rest suspends requests for a while.
func (s *Server) rest() { s.broken.Store(time.Now().Add(s.c.Timeout / 2).UnixNano()) }

// resume admits requests again when the server is back. The caller holds mu.
func (s *Server) resume() {
	s.resumed.Add(1)
	s.broken.Store(0)
}

// timedOut suspends requests, unless the server came back while the request was under way:
// its timeout then belongs to an outage that is over.
func (s *Server) timedOut(resumedAtStart uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.resumed.Load() == resumedAtStart {
		s.rest()
	}
}

// errSlow is the cause of a context that ended because the server did not answer in time.
var errSlow = errors.New("no answer in time")

// within returns a context for a request to the server. end must be called after it.
func (s *Server) within(ctx context.Context, d time.Duration) (_ context.Context, end func()) {
	resumed := s.resumed.Load()
	ctx, cancel := context.WithTimeoutCause(ctx, d, errSlow)
	return ctx, func() {
		if context.Cause(ctx) == errSlow {
			s.timedOut(resumed)
		}
		cancel()
	}
}

func isKind(err error, kind string) bool {
	re, ok := valkey.IsValkeyErr(err)
	return ok && strings.HasPrefix(re.Error(), kind)
}

func isNil(err error) bool { return err != nil && valkey.IsValkeyNil(err) }
