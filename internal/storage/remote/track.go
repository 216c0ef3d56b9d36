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

// A tracker is the connection on which one master reports changed keys, in the order of the
// changes. When a check (sign) succeeds, all changes from before it began have been reported.
type tracker struct {
	s    *Server
	addr string
	stop context.CancelFunc
	done chan struct{}
	kick chan struct{}

	swaps   bool   // the server may exchange this database for another (SWAPDB)
	dataset string // used by run only: the last known name of the database

	up    atomic.Bool
	fresh atomic.Int64 // ns since 1970: when the last successful check began
	why   atomic.Pointer[string]
}

// newTracker is called with s.mu held.
func newTracker(ctx context.Context, s *Server, addr string) *tracker {
	ctx, stop := context.WithCancel(ctx)
	t := &tracker{s: s, addr: addr, stop: stop, done: make(chan struct{}), kick: make(chan struct{}, 1), swaps: s.mode != string(valkey.ClientModeCluster)}
	go t.run(ctx)
	return t
}

func (t *tracker) end() {
	t.stop()
	<-t.done
}

// run connects again and again, until ctx ends.
func (t *tracker) run(ctx context.Context) {
	defer close(t.done)
	for ctx.Err() == nil {
		o := t.s.option()
		o.InitAddress, o.Sentinel, o.ForceSingleClient, o.PipelineMultiplex = []string{t.addr}, valkey.SentinelOption{}, true, -1
		o.DisableCache = false
		o.CacheSizeEachConn = 1 // the client's own cache is not used
		o.RingScaleEachConn = 4 // it has one request at a time
		// BCAST, because memory also holds keys that were written here and never read, and a server
		// forgets tracked keys beyond tracking-table-max-keys. No NOLOOP: with it Redis 7 omits a key
		// that this and then another connection changed in one turn of its event loop.
		o.ClientTrackingOptions = []string{"BCAST", "PREFIX", t.s.c.Prefix + ":"}
		var over atomic.Bool
		o.OnInvalidations = func(keys []valkey.ValkeyMessage) {
			if over.Load() {
				return
			}
			t.hear(keys)
		}
		asked := time.Now()
		cl, err := valkey.NewClient(o)
		if err != nil {
			t.missed(err)
			sleep.For(ctx, retry)
			continue
		}
		t.beat(ctx, cl, asked)
		over.Store(true)
		cl.Close()
	}
	t.up.Store(false)
}

// beat calls sign at intervals until it fails. If the client has reconnected by itself, hear has been
// called first.
func (t *tracker) beat(ctx context.Context, cl valkey.Client, asked time.Time) {
	tick := time.NewTicker(t.s.c.Heartbeat)
	defer tick.Stop()
	last := asked
	for {
		asked := time.Now()
		pctx, cancel := context.WithDeadline(ctx, last.Add(t.s.c.Silent))
		err := t.sign(pctx, cl)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			t.missed(err)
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

// hear is called with changed keys, or with nil: the connection is lost, or the server was
// emptied.
func (t *tracker) hear(keys []valkey.ValkeyMessage) {
	if keys == nil {
		t.up.Store(false)
		t.s.lost()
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

// missed is called when there is no connection, or it does not answer.
func (t *tracker) missed(err error) {
	why := err.Error()
	t.why.Store(&why)
	t.up.Store(false)
	t.s.lost()
	sleep.Wake(t.s.wake)
}

// datasetField is the field of the hash PREFIX:% (no region has that name) that holds a random
// name of the database.
const datasetField = "dataset"

func (s *Server) ownKey() string { return s.c.Prefix + ":%" }

// sign checks that the master answers, by a PING. If SWAPDB is possible it reads the name of the
// database instead: that command changes every key without any invalidation.
func (t *tracker) sign(ctx context.Context, cl valkey.Client) error {
	if !t.swaps {
		return cl.Do(ctx, cl.B().Ping().Build()).Error()
	}
	k := t.s.ownKey()
	ask := func() (string, error) { return cl.Do(ctx, cl.B().Hget().Key(k).Field(datasetField).Build()).ToString() }
	name, err := ask()
	if isNil(err) && !t.s.c.GetOnly {
		cl.DoMulti(ctx, cl.B().Hsetnx().Key(k).Field(datasetField).Value(rand.Text()).Build(), cl.B().Pexpire().Key(k).Milliseconds(never.Milliseconds()).Build())
		name, err = ask()
	}
	if _, answered := valkey.IsValkeyErr(err); err != nil && !answered && !isNil(err) {
		return err
	}
	if t.dataset != "" && name != t.dataset {
		t.s.lost()
		sleep.Wake(t.s.wake)
	}
	t.dataset = name
	return nil
}
