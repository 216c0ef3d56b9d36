// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"crypto/rand"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"

	"github.com/valkey-io/valkey-go"
)

// A tracker is the connection on which one master reports changed keys (invalidations). Reports and
// replies arrive in order, so a successful checkMaster shows that all earlier changes have been
// reported.
type tracker struct {
	s    *Server
	addr string
	stop context.CancelFunc
	done chan struct{}
	kick chan struct{}

	swaps   bool   // the server may exchange this database for another (SWAPDB)
	dataset string // the last known random ID of the server's database; used only by run

	up    atomic.Bool
	fresh atomic.Int64 // when the last successful check began, in Unix ns
	why   atomic.Pointer[string]
}

// newTracker starts a tracker for a master. The caller holds s.mu.
func newTracker(ctx context.Context, s *Server, addr string) *tracker {
	ctx, stop := context.WithCancel(ctx)
	t := &tracker{s: s, addr: addr, stop: stop, done: make(chan struct{}), kick: make(chan struct{}, 1), swaps: s.mode != clusterMode}
	go t.run(ctx)
	return t
}

func (t *tracker) end() {
	t.stop()
	<-t.done
}

// run keeps the tracking connection open, reconnecting after each failure, until ctx ends.
func (t *tracker) run(ctx context.Context) {
	defer close(t.done)
	for ctx.Err() == nil {
		o := t.s.dialer.Option()
		o.InitAddress, o.ForceSingleClient, o.PipelineMultiplex = []string{t.addr}, true, -1
		o.DisableCache = false
		o.CacheSizeEachConn = 1 // the client's own cache is not used
		o.RingScaleEachConn = 4 // a small queue suffices, since the connection has one request at a time
		// Use BCAST, which reports every key under the prefix. Default tracking reports only keys
		// that this node has read, and forgets keys beyond tracking-table-max-keys. Do not use
		// NOLOOP: Redis 7 then omits a key that this connection and then another changed in one
		// turn of its event loop.
		o.ClientTrackingOptions = []string{"BCAST", "PREFIX", t.s.c.Prefix + ":"}
		var over atomic.Bool
		o.OnInvalidations = func(keys []valkey.ValkeyMessage) {
			if over.Load() {
				return
			}
			t.handleInvalidations(keys)
		}
		asked := time.Now()
		cl, err := valkey.NewClient(o)
		if err != nil {
			t.connectionFailed(err)
			sleep.For(ctx, retry)
			continue
		}
		t.heartbeat(ctx, cl, asked)
		over.Store(true)
		cl.Close()
	}
	t.up.Store(false)
}

// heartbeat checks the master at intervals, until a check fails or ctx ends. A silent reconnect by
// the client cannot go unnoticed, because the client first calls handleInvalidations with nil.
func (t *tracker) heartbeat(ctx context.Context, cl valkey.Client, asked time.Time) {
	tick := time.NewTicker(t.s.c.Heartbeat)
	defer tick.Stop()
	last := asked
	for {
		asked := time.Now()
		pctx, cancel := context.WithDeadline(ctx, last.Add(t.s.c.Silent))
		err := t.checkMaster(pctx, cl)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			t.connectionFailed(err)
			return
		}
		last = asked
		t.fresh.Store(asked.UnixNano())
		if !t.up.Swap(true) {
			t.why.Store(nil)
			sleep.Wake(t.s.wake)
		}
		select {
		case <-ctx.Done():
			return
		case <-t.kick:
		case <-tick.C:
		}
	}
}

// handleInvalidations passes changed keys to their tiers. keys is nil if the connection was lost or
// the server was flushed.
func (t *tracker) handleInvalidations(keys []valkey.ValkeyMessage) {
	if keys == nil {
		t.up.Store(false)
		t.s.beginGap()
		sleep.Wake(t.kick)
		return
	}
	for i := range keys {
		key, err := keys[i].ToString()
		if err != nil {
			continue
		}
		region, name, many, ok := splitKey(t.s.c.Prefix, key)
		if !ok {
			continue
		}
		t.s.mu.Lock()
		tier := t.s.tiers[region]
		t.s.mu.Unlock()
		switch {
		case tier == nil:
		case many:
			tier.floorsMoved()
		default:
			tier.invalidated(name)
		}
	}
}

// connectionFailed records that the tracking connection could not be opened, or has stopped
// answering.
func (t *tracker) connectionFailed(err error) {
	why := err.Error()
	t.why.Store(&why)
	t.up.Store(false)
	t.s.beginGap()
	sleep.Wake(t.s.wake)
}

// datasetField is the field of the hash PREFIX:% that holds a random ID of the server's database.
// No region's escaped name is "%".
const datasetField = "dataset"

func (s *Server) ownKey() string { return s.c.Prefix + ":%" }

// checkMaster checks that the master answers, with a PING. Where SWAPDB is possible it reads the
// database's random ID instead, because SWAPDB changes every key without sending invalidations.
func (t *tracker) checkMaster(ctx context.Context, cl valkey.Client) error {
	if !t.swaps {
		return cl.Do(ctx, cl.B().Ping().Build()).Error()
	}
	k := t.s.ownKey()
	ask := func() (string, error) { return cl.Do(ctx, cl.B().Hget().Key(k).Field(datasetField).Build()).ToString() }
	name, err := ask()
	if isNil(err) && !t.s.c.GetOnly {
		cl.DoMulti(ctx, cl.B().Hsetnx().Key(k).Field(datasetField).Value(rand.Text()).Build(), cl.B().Pexpire().Key(k).Milliseconds(eternalTTL.Milliseconds()).Build())
		name, err = ask()
	}
	if _, answered := valkey.IsValkeyErr(err); err != nil && !answered && !isNil(err) {
		return err
	}
	if t.dataset != "" && name != t.dataset {
		t.s.beginGap()
		sleep.Wake(t.s.wake)
	}
	t.dataset = name
	return nil
}
