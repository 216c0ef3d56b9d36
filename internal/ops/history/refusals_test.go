// SPDX-License-Identifier: Apache-2.0

package history

import (
	"strings"
	"testing"

	"lateral/internal/base/cache"
)

// A refused connection is reported with the limit that it has reached.
func TestRefusalsNameTheirLimit(t *testing.T) {
	for want, status := range map[string]cache.RespStatus{
		"maxclients is 9, lowered to fit maxmemory": {MaxClients: 9, MaxClientsLoweredBy: "maxmemory", Refused: 1},
		"from 10.0.0.9 that did not log in":         {MaxClients: 9, LateLogins: 1, LateLoginsFrom: "10.0.0.9"},
	} {
		r := recorder{redis: func() *cache.RespStatus { return &status }}
		r.recordRefusals("a")
		if len(r.findings) != 1 || !strings.Contains(r.findings[0].Saw, want) {
			t.Errorf("findings = %+v, want one with %q", r.findings, want)
		}
	}
}
