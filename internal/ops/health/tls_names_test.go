// SPDX-License-Identifier: Apache-2.0

package health

import (
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/redis/setting"
)

// A certificate without the announced name is reported only once a client has refused it.
func TestUncoveredNames(t *testing.T) {
	for _, c := range []struct {
		status cache.TLSStatus
		want   int
	}{
		{cache.TLSStatus{AnnouncedName: "x", RecentlyRefused: true}, 1},
		{cache.TLSStatus{AnnouncedName: "x"}, 0},
		{cache.TLSStatus{RecentlyRefused: true}, 0},
		{cache.TLSStatus{AnnouncedName: "x", CoversName: true, RecentlyRefused: true}, 0},
	} {
		got := Of(cache.Status{TLS: []cache.TLSStatus{c.status}}).Select(func(c *Condition) bool { return c.Code == "certificate-unfit" })
		if len(got) != c.want {
			t.Errorf("with %+v: problems = %v, want %d", c.status, got, c.want)
		}
	}
}

func TestDifferentAuthoritiesNeedNoRestart(t *testing.T) {
	if got := remedyForDifference(setting.TLSCAFile.Name); strings.Contains(got, "restart") {
		t.Errorf("remedy = %q, want one without a restart", got)
	}
}
