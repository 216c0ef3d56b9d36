// SPDX-License-Identifier: Apache-2.0

package profile

import (
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/transfer/respclient"
)

func TestOnlyAWholeCacheTakesItsLimit(t *testing.T) {
	const info = "maxmemory:1000\r\ndb0:keys=1,expires=0\r\ndb2:keys=5,expires=0\r\n"
	for _, c := range []struct {
		policy, more string
		here         map[string]cache.Setting
		want         string
	}{
		{"allkeys-lru", "", nil, "maxmemory-db0 1000 maxmemory-db2 1000"},
		{"allkeys-lru", "", map[string]cache.Setting{"maxmemory-db0": {Value: "7"}}, "maxmemory-db2 1000"},
		{"allkeys-lru", "", map[string]cache.Setting{"maxmemory": {Value: "9000", Where: "--maxmemory"}}, ""},
		{"allkeys-lru", "cluster_enabled:1\r\n", nil, ""},
		{"noeviction", "", nil, ""},
	} {
		source, plan := New(), new(Plan)
		source.Settings["maxmemory-policy"] = c.policy
		source.addLimit(respclient.Reply{Text: "# Memory\r\n" + info + c.more})
		plan.compareLimit(source, c.here)
		if got := strings.Join(plan.settings, " "); got != c.want || len(plan.Differences) != 1 {
			t.Errorf("%v: settings = %q, differences = %q; want %q and one difference", c, got, plan.Differences, c.want)
		}
	}
}
