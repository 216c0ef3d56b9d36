// SPDX-License-Identifier: Apache-2.0

package service

import (
	"bytes"
	"log/slog"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/redis/resp"
)

// A node of a large mesh polls its state less often, but only once it is ready.
func TestPollIntervalGrowsWithTheMesh(t *testing.T) {
	st := cache.Status{Endpoints: []cache.EndpointStatus{{Links: make([]cache.LinkStatus, 19)}}}
	for ready, want := range map[bool]time.Duration{false: 500 * time.Millisecond, true: 2 * time.Second} {
		if got := (&stateLog{ready: ready}).pollInterval(&st); got != want {
			t.Errorf("ready = %t: interval = %v, want %v", ready, got, want)
		}
	}
}

// Each state change is logged once. A briefly incomplete mesh, as when a member joins, is not logged.
func TestStateLog(t *testing.T) {
	var b bytes.Buffer
	c := newStateLog(slog.New(slog.NewTextHandler(&b, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}})))
	now := time.Unix(0, 0)
	complete := func(nodes int) cache.MeshStatus {
		n := nodes * (nodes - 1) / 2
		return cache.MeshStatus{Complete: true, Nodes: nodes, Expected: n, Present: n}
	}
	lacks := complete(3)
	lacks.Complete, lacks.Present = false, 2
	for range 5 {
		lacks.Missing = append(lacks.Missing, cache.MissingLink{From: cache.Party{Host: "a", Service: "s", Endpoint: "L"}, To: cache.Party{Host: "b", Service: "s", Endpoint: "L"}, Reason: "refused"})
	}
	waits := []cache.Reason{{Name: cache.ReasonRegion, Why: "region S waits"}, {Region: "S", Why: "alone"}, {Region: "U", Why: "alone"}}
	region := func(ready bool) cache.Status {
		return cache.Status{Regions: []cache.RegionStatus{{Region: "S", Mode: "replicate", Ready: ready, Elements: 7}, {Region: "U", Mode: "invalidate", Ready: true}}}
	}
	const missing = "level=WARN msg=\"mesh incomplete\" nodes=3 links=2 expected=3 missing=\"a/s L – b/s L: refused; a/s L – b/s L: refused; a/s L – b/s L: refused; …\"\n"
	for i, step := range []struct {
		after  time.Duration
		mesh   cache.MeshStatus
		filled bool
		why    []cache.Reason
		says   string
	}{
		{0, complete(1), false, waits, ""},
		{stateInterval, complete(1), true, waits[1:], "level=INFO msg=\"region filled\" region=S elements=7\n"},
		{stateInterval, lacks, true, waits[1:], ""}, // two nodes join
		{meshGrace / 2, complete(3), true, nil, "level=INFO msg=\"mesh complete\" nodes=3 links=3\nlevel=INFO msg=ready\n"},
		{time.Hour, complete(3), true, nil, ""},
		{stateInterval, lacks, true, nil, ""}, // a brief outage
		{meshGrace / 2, complete(3), true, nil, ""},
		{stateInterval, lacks, true, nil, ""},
		{meshGrace, lacks, true, nil, missing},
		{time.Hour, lacks, true, nil, ""},
		{stateInterval, complete(3), true, nil, "level=INFO msg=\"mesh complete\" nodes=3 links=3\n"},
		{stateInterval, complete(2), true, waits, "level=INFO msg=\"mesh complete\" nodes=2 links=1\nlevel=WARN msg=\"not ready\" because=\"region S waits; alone\"\n"},
		{stateInterval, complete(2), true, nil, "level=INFO msg=ready\n"},
	} {
		now = now.Add(step.after)
		b.Reset()
		st := region(step.filled)
		c.update(now, &st, step.mesh, step.why)
		if got := b.String(); got != step.says {
			t.Errorf("step %d says\n%swant\n%s", i, got, step.says)
		}
	}
}

// A service that is about to fail on a taken Redis port must not pass lateral ready first.
func TestServiceIsUnreadyUntilItsRedisPortsAreOpen(t *testing.T) {
	v := &service{options: &Options{}, clients: &listeners{addresses: make([]address, 1)}}
	st := cache.Status{}
	if why := v.unreadyReasons(&st); len(why) != 1 || health.Serves(&st, why) {
		t.Errorf("before the ports are open, the reasons = %v, want one that also fails the check of serving", why)
	}
	v.resp.Store(&resp.Server{})
	if why := v.unreadyReasons(&st); len(why) != 0 {
		t.Errorf("with open ports, the reasons = %v, want none", why)
	}
}
