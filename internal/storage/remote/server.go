// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valkey-io/valkey-go"

	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
)

// A Server holds the connections to one server, one Cluster, or a master monitored by Sentinel. Its
// methods may be called concurrently.
type Server struct {
	c      *masters.Config
	dialer *masters.Dialer
	finder *masters.Client // only looks up the masters
	wake   chan struct{}
	client atomic.Pointer[valkey.Client]
	// since when invalidations may have been missed; nil while all masters are tracked
	down   atomic.Pointer[time.Time]
	losses atomic.Uint64
	// after a request got no answer, further requests fail at once until this time, in Unix ns
	broken atomic.Int64
	// how often the server has come back after an outage; changed only under mu
	resumed atomic.Uint64

	refused   atomic.Pointer[refusal] // nil: writes are accepted
	replica   atomic.Bool             // the server at a single address has become a replica
	redialled time.Time               // when followFailover last tried to reconnect; used only by Run
	single    string                  // the server in use; "" in a Cluster; used only by Run

	fence masterFence
	// Only Run uses these fields; see resolveConflict.
	conflict     error     // why the masters of the last lookup were rejected, or nil
	rebuiltSince time.Time // since when all Sentinels or nodes have reported older masters

	mu       sync.Mutex // guards the fields below
	tiers    map[string]*Tier
	trackers map[string]*tracker
	why      string // why the server is unusable, or ""
	mode     string // written only by Run, which reads it without the lock
	gaps     uint64
}

// notYet is the value of Server.why before the first connection.
const notYet = "not connected yet"

// Open returns a Server that is not connected yet. Run connects it.
func Open(c masters.Config) *Server {
	dialer := masters.NewDialer(c)
	c.Log = slog.New(slog.DiscardHandler) // the Server logs the changes of masters itself
	s := &Server{c: dialer.Config(), dialer: dialer, finder: masters.New(c, masters.NoneKnown),
		wake: make(chan struct{}, 1), tiers: map[string]*Tier{}, trackers: map[string]*tracker{}, why: notYet}
	now := time.Now()
	s.down.Store(&now)
	return s
}

// Tier returns the handle for one region on the server. It receives no invalidations until Attach
// is called.
func (s *Server) Tier(c TierConfig) *Tier {
	return &Tier{s: s, c: c, hash: s.c.Prefix + ":" + format.RegionName(c.Region), wake: make(chan struct{}, 1), checks: make(chan struct{}, 1), sweeps: make(chan struct{}, 1),
		queue: newBatch(), writing: newBatch(), settled: make(chan struct{}), floors: format.Floors{}, peers: format.Floors{}, strings: format.Floors{}, swept: format.Floors{}, own: map[string]time.Time{}, check: map[string]struct{}{}}
}

// Attach starts delivering invalidations to the region. If the region is replicated, the elements
// that it holds from a previous run are compared with the server. Any other region must be empty.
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

// Run writes queued changes, verifies invalidated keys and deletes removed keys, until ctx ends.
// Changes that are still queued then are lost, so call Flush first.
func (t *Tier) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { t.writeLoop(ctx) })
	loops.Go(func() { t.verifyLoop(ctx) })
	loops.Go(func() { t.sweepLoop(ctx) })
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
		s.maintain(ctx)
		select {
		case <-ctx.Done():
		case <-s.wake:
		case <-tick.C:
		}
	}
	s.replaceClient(nil, s.mode, "")
	s.finder.Close()
}

// maintain connects if necessary, and keeps a tracking connection to each current master. Once all
// masters are tracked, it marks the server as working.
func (s *Server) maintain(ctx context.Context) {
	addrs, err := s.followMasters(ctx)
	if err != nil {
		s.recordFailure(err)
		return
	}
	s.track(ctx, addrs)
	s.settle(addrs)
}

// track keeps one tracker for each master. Any change in the set of masters means that
// invalidations may have been missed.
func (s *Server) track(ctx context.Context, addrs []string) {
	s.mu.Lock()
	var over []*tracker
	changed := false
	for addr, t := range s.trackers {
		if !slices.Contains(addrs, addr) {
			over, changed = append(over, t), true
			delete(s.trackers, addr)
		}
	}
	for _, addr := range addrs {
		if s.trackers[addr] == nil {
			s.trackers[addr], changed = newTracker(ctx, s, addr), true
		}
	}
	s.mu.Unlock()
	if changed {
		s.beginGap()
	}
	for _, t := range over {
		t.end()
	}
}

// settle ends a gap (a period in which invalidations may have been missed) once every master is
// tracked. It first tells the regions that their elements may be stale. If a connection is lost
// meanwhile, the gap continues.
func (s *Server) settle(addrs []string) {
	losses := s.losses.Load()
	since := s.down.Load()
	s.mu.Lock()
	whole, why := true, ""
	for _, addr := range addrs {
		if t := s.trackers[addr]; !t.up.Load() {
			whole = false
			if p := t.why.Load(); p != nil { // why is nil while the first connection is being opened.
				why = "no tracking connection with " + addr + ": " + *p
			}
		}
	}
	tiers := slices.Collect(maps.Values(s.tiers))
	s.mu.Unlock()
	if why != "" {
		s.recordFailure(errors.New(why))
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
		s.c.Log.Info("remote tier: all masters tracked", "servers", strings.Join(addrs, ","), "missing_for", time.Since(*since).Round(time.Millisecond))
	}
	s.why = ""
}

// beginGap records that invalidations from the server may be missed from now on, until settle finds
// every master connected again.
func (s *Server) beginGap() {
	now := time.Now()
	// Take the lock so that settle, which marks the server as working, cannot miss this event.
	s.mu.Lock()
	defer s.mu.Unlock()
	s.losses.Add(1)
	s.down.CompareAndSwap(nil, &now)
}

// recordFailure records why the server is unusable, and logs the reason if it has changed.
func (s *Server) recordFailure(err error) {
	if s.conflict != nil {
		err = fmt.Errorf("%w; %w; if Valkey was set up again, start all its Sentinels or nodes, or restart this service", err, s.conflict)
	}
	s.mu.Lock()
	news := s.why != err.Error()
	s.why = err.Error()
	s.mu.Unlock()
	if news {
		s.c.Log.Warn("remote tier: invalidations may be missing", "servers", strings.Join(s.c.Addrs, ","), "error", err)
	}
}

func (s *Server) tracking() bool { return s.down.Load() == nil }

// Since returns the time since which invalidations may have been missed. ok is false while all
// masters are tracked.
func (s *Server) Since() (since time.Time, ok bool) {
	if p := s.down.Load(); p != nil {
		return *p, true
	}
	return time.Time{}, false
}

// Losses counts the events after which invalidations may have been missed.
func (s *Server) Losses() uint64 { return s.losses.Load() }

// Silence returns the longest time for which any master has not answered a heartbeat, measured from
// when its last answered heartbeat was sent. ok is false unless invalidations are arriving from all
// masters.
func (s *Server) Silence() (d time.Duration, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.trackers {
		d = max(d, time.Since(time.Unix(0, t.fresh.Load())))
	}
	return d, s.tracking()
}

// dataClient returns the client for reads and writes. The error wraps masters.ErrDown if there is no
// connection, or if a recent request got no answer.
func (s *Server) dataClient() (valkey.Client, error) {
	p := s.client.Load()
	if p == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		return nil, fmt.Errorf("%w: %s", masters.ErrDown, s.why)
	}
	if until := s.broken.Load(); until != 0 && time.Now().UnixNano() < until {
		return nil, fmt.Errorf("%w: the last request timed out", masters.ErrDown)
	}
	return *p, nil
}

// failed wraps a network error in masters.ErrDown, and suspends requests briefly so that other callers fail
// fast. It returns nil and the server's error replies unchanged.
func (s *Server) failed(err error) error {
	if _, answered := valkey.IsValkeyErr(err); answered || err == nil {
		return err
	}
	// A context error may come from the caller, and says nothing about the server.
	if !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) {
		s.suspendRequests()
	}
	return fmt.Errorf("%w: %w", masters.ErrDown, err)
}

// suspendRequests makes requests fail at once for half of Config.Timeout.
func (s *Server) suspendRequests() { s.broken.Store(time.Now().Add(s.c.Timeout / 2).UnixNano()) }

// resume admits requests again when the server is back. The caller holds mu.
func (s *Server) resume() {
	s.resumed.Add(1)
	s.broken.Store(0)
}

// timedOut suspends requests after a timeout. It does nothing if the server came back while the
// request was in flight, since the timeout then belongs to an outage that is over.
func (s *Server) timedOut(resumedAtStart uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.resumed.Load() == resumedAtStart {
		s.suspendRequests()
	}
}

// errSlow is the cause of a context that ended because the server did not answer in time.
var errSlow = errors.New("no answer in time")

// requestContext returns a context with a timeout for one request. The caller must call end
// afterwards, which suspends further requests if this request timed out.
func (s *Server) requestContext(ctx context.Context, d time.Duration) (_ context.Context, end func()) {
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
