// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"net/http"
	"time"

	"lateral/cache"
	"lateral/internal/ops/health"
	"lateral/metrics"
)

// metrics serves scrapes of Prometheus.
func (v *service) metrics() http.Handler {
	return metrics.Handler(v.log, v.calls, metrics.Resp{Status: v.respStatus}, metrics.Log{Dropped: v.logQueue.dropped.Load}, metrics.New(metrics.Config{Status: v.node.Status,
		Mesh: func(st cache.Status) cache.MeshStatus { return health.Mesh(st) }, Reasons: v.unreadyReasons,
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

// observeWait records how long a Redis client has waited for a reply. The request stands for metrics.SampleRate others.
func (v *service) observeWait(region string, wrote bool, since time.Time) {
	front := v.calls.Front("resp", region)
	if wrote {
		front.Put.End(since)
	} else {
		front.Get.End(since)
	}
	v.node.History().Observe(time.Since(since), metrics.SampleRate)
}
