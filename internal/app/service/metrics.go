// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"net/http"
	"time"

	"lateral"
	"lateral/cache"
	"lateral/internal/app/node"
	"lateral/internal/ops/health"
	"lateral/internal/redis/keyspace"
	"lateral/metrics"
)

// metrics serves scrapes of Prometheus.
func (v *service) metrics() http.Handler {
	return metrics.Handler(v.log, v.calls, metrics.Resp{Status: v.respStatus}, metrics.Log{Dropped: v.logQueue.dropped.Load}, metrics.New(metrics.Config{Status: v.node.Status,
		Mesh: func(st cache.Status) cache.MeshStatus { return health.Mesh(st) }, Reasons: v.reasons,
		Sampled: func() []string { return v.node.History().Sampled() }, Healthy: v.healthy}))
}

// healthy is the verdict of lateral status.
func (v *service) healthy() bool {
	st, err := v.node.History().Status(context.Background()) // it bounds its wait for peers
	return err == nil && st.Healthy
}

// respStatus is the status of the RESP API, nil if there is none.
func (v *service) respStatus() *cache.RespStatus {
	if f := v.resp.Load(); f != nil {
		return f.Status()
	}
	return nil
}

// A timedRegion measures the duration of a sample of gets and puts.
type timedRegion struct {
	*lateral.Store
	front   *metrics.Front
	history *lateral.History
}

// record adds a call to the history if metrics.Timer.Sample chose it.
func (t timedRegion) record(since time.Time) {
	if !since.IsZero() {
		t.history.Observe(time.Since(since), metrics.SampleRate)
	}
}

// openRegion opens a region for the RESP API.
func (v *service) openRegion(name string) (keyspace.Store, error) {
	s, err := v.node.Store(name)
	if err != nil {
		return nil, err
	}
	return timedRegion{s.Unencoded(), v.calls.Front("resp", name), v.node.History()}, nil
}

// Get looks in memory. A miss is not measured here, as Do may follow.
func (t timedRegion) Get(now int64, key string) (cache.Element, bool) {
	since := t.front.Get.Sample()
	e, ok := t.Store.Get(now, key)
	if ok {
		t.front.Get.End(since)
		t.record(since)
	}
	return e, ok
}

func (t timedRegion) Put(ctx context.Context, whole string, keyLen int, attr *cache.Attributes, caller uint64, more bool) error {
	since := t.front.Put.Sample()
	err := t.Store.Put(ctx, whole, keyLen, attr, caller, more)
	t.front.Put.End(since)
	t.record(since)
	return err
}

func (t timedRegion) Do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	defer t.record(t.front.Get.Sample())
	return t.front.Sampled(ctx, c, t.Store.Do)
}

// directMemory returns the memory of a result of openRegion, with the same timers.
func directMemory(r keyspace.Store) *keyspace.Memory {
	t := r.(timedRegion)
	b := node.OfStore(t.Store)
	memory := b.DirectMemory()
	if memory == nil {
		return nil
	}
	return &keyspace.Memory{Region: memory, Database: b.Database, Writable: b.Writable, SampleRate: metrics.SampleRate, Timed: func(since time.Time, wrote bool) {
		if wrote {
			t.front.Put.End(since)
		} else {
			t.front.Get.End(since)
		}
		t.record(since)
	}}
}
