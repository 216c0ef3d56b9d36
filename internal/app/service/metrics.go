// SPDX-License-Identifier: Apache-2.0

package service

import (
	"net/http"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/ops/metrics"
)

// metrics returns the handler for Prometheus scrapes.
func (v *service) metrics() http.Handler {
	return metrics.Handler(v.log, v.calls, metrics.Resp{Status: v.respStatus}, metrics.Log{Dropped: v.logQueue.dropped.Load}, metrics.New(metrics.Config{Status: v.node.Status,
		Mesh: func(st cache.Status) cache.MeshStatus { return health.Mesh(st) }, Reasons: v.unreadyReasons, History: v.node.History()}))
}

// respStatus returns the status of the RESP API, or nil if it is not served.
func (v *service) respStatus() *cache.RespStatus {
	if f := v.resp.Load(); f != nil {
		return f.Status()
	}
	return nil
}

// observeWait records how long a Redis client waited for a reply. Requests are sampled, so each one
// counts metrics.SampleRate times.
func (v *service) observeWait(region string, wrote bool, since time.Time) {
	front := v.calls.Front("resp", region)
	if wrote {
		front.Put.End(since)
	} else {
		front.Get.End(since)
	}
	v.node.History().Observe(time.Since(since), metrics.SampleRate)
}
