// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"fmt"
	"strings"
	"testing"

	"lateral/internal/base/cache"
)

// profileOf returns the profile of a host with flags of the form NAME=VALUE.
func profileOf(host, flags string) *cache.Profile {
	given := map[string]cache.Setting{}
	for flag := range strings.FieldsSeq(flags) {
		name, value, _ := strings.Cut(flag, "=")
		given[name] = cache.Setting{Value: value, Where: "--" + name}
	}
	return &cache.Profile{Host: host, Settings: Compared(given, host != "witness")}
}

func TestJoiningHostAdoptsOrListsEachDifference(t *testing.T) {
	const failover = "bind=0.0.0.0 sentinel-port=26379 sentinel-master-name=shop"
	for _, c := range []struct{ own, a, b, want string }{
		{"", failover, failover, "map[bind:0.0.0.0 sentinel-master-name:shop sentinel-port:26379] []"},
		{failover, failover, failover, "map[] []"},
		{"", "databases=32 timeout=60", "databases=32 timeout=60", "map[databases:32 timeout:60] []"},
		{"sentinel-port=0", "sentinel-port=26379", "sentinel-port=26379", "map[] [sentinel-port is 0 here, but 26379 on a, and 26379 on b]"},
		{"", "databases=32", "", "map[] [databases is 16 here, but 32 on a]"},
		{"", "bind=0.0.0.0", "bind=0.0.0.0", "map[] [bind is unset here, but 0.0.0.0 on a, and 0.0.0.0 on b]"},
		{"", "bind=10.0.0.1 sentinel-port=1", "bind=10.0.0.1 sentinel-port=1", "map[sentinel-port:1] [bind is unset here, but 10.0.0.1 on a, and 10.0.0.1 on b]"},
		{"", "protected-mode=no", "protected-mode=no", "map[] [protected-mode is yes here, but no on a, and no on b]"},
		{"announce-ip=x", "announce-ip=y requirepass=z", "announce-ip=z", "map[] []"},
	} {
		peers := []*cache.Profile{profileOf("a", c.a), profileOf("b", c.b), profileOf("witness", "databases=1")}
		if got := fmt.Sprint(CompareAtJoin(profileOf("new", c.own), peers)); got != c.want {
			t.Errorf("%q joins %q and %q: got %s, want %s", c.own, c.a, c.b, got, c.want)
		}
	}
}
