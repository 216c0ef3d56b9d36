// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"sync/atomic"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
)

// recordHistory starts the node's history monitor, and gives it access to the readiness and the
// Redis clients of the service.
func (v *service) recordHistory() {
	v.node.History().UseReasons(v.unreadyReasons)
	v.node.History().WatchRedis(v.respStatus)
	v.node.History().ShareClients(func(most int) any { return v.clientsView(most) })
	v.node.History().CountRequests("RESP", func() (total uint64) {
		if st := v.respStatus(); st != nil {
			for _, n := range st.Commands {
				total += n
			}
		}
		return total
	})
	v.node.History().CountClients(func() (n int, served bool) {
		st := v.respStatus()
		if st == nil {
			return 0, false
		}
		return st.Clients, true
	})
}

// recordHTTP wraps do so that the commands of the HTTP API are counted and timed, and its flushes become events.
func (v *service) recordHTTP(do cache.Do) cache.Do {
	var total atomic.Uint64
	h := v.node.History()
	h.CountRequests("HTTP", total.Load)
	return func(ctx context.Context, c cache.Command) (cache.Reply, error) {
		total.Add(1)
		since := time.Now()
		rep, err := do(ctx, c)
		if c.Op == cache.RemoveAll && err == nil && rep.Count > 0 {
			h.Flush(c.Region, rep.Stamp, web.ClientOf(ctx))
		}
		if c.Op != cache.Keys && c.Op != cache.GetMatching { // browsing keys must not raise an alert
			h.Observe(time.Since(since), 1)
		}
		return rep, err
	}
}
