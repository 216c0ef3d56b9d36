// SPDX-License-Identifier: Apache-2.0

package history

import (
	"strconv"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// WatchRedis registers the function that returns the counters of the node's Redis server. The
// function returns nil while there is no server.
func (m *Monitor) WatchRedis(status func() *cache.RespStatus) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.recorder.redis = status
}

// recordRefusals raises findings for the connections and commands that the Redis server has refused
// since the previous sample.
func (r *recorder) recordRefusals(member string) {
	is, was := r.redis(), r.redisBefore
	if is == nil {
		return
	}
	r.redisBefore = *is
	found := func(code, value string) { r.findings = append(r.findings, sampledFinding(code, member, value, "")) }
	if is.Refused > was.Refused || is.Clients >= is.MaxClients {
		limit := strconv.Itoa(is.MaxClients)
		if is.MaxClientsLoweredBy != "" {
			limit += ", lowered to fit " + is.MaxClientsLoweredBy
		}
		found(health.ClientsFull, limit)
	}
	if is.LateLogins > was.LateLogins {
		found(health.LateLogins, is.LateLoginsFrom)
	}
	var codes []string
	for _, code := range health.RefusalCodes {
		if is.Errors[code] > was.Errors[code] {
			codes = append(codes, code)
		}
	}
	if len(codes) > 0 {
		found(health.Refusals, strings.Join(codes, " and "))
	}
}
