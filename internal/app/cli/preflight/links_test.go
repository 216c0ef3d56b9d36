// SPDX-License-Identifier: Apache-2.0

package preflight

import (
	"slices"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
)

// A restart is refused only if it would end a link that is up.
func TestRefusedPeers(t *testing.T) {
	links := []cache.LinkStatus{
		{Protocol: "mesh", Remote: "127.0.0.1:1", To: cache.Party{Host: "here", Service: "s"}},
		{Protocol: "mesh", Remote: "192.0.2.1:1", To: cache.Party{Host: "there", Service: "s"}},
		{Protocol: "jcs-1.3", Remote: "192.0.2.2:1"},
	}
	isOwn := func(ip string) bool { return ip == "127.0.0.1" }
	const java = "the Java node at 192.0.2.2"
	for name, c := range map[string]struct {
		running cache.Security
		next    ccf.Lateral
		want    []string
	}{
		"no secret":   {want: []string{java, "there/s"}},
		"allowed":     {next: ccf.Lateral{AllowUnauthenticatedPeers: true}},
		"only secret": {next: ccf.Lateral{ClusterSecretFile: "s"}, want: []string{"here/s", java, "there/s"}},
		"second round too early": {cache.Security{Secrets: []string{"f"}, Plain: []string{"there/s"}},
			ccf.Lateral{ClusterSecretFile: "s", AllowUnauthenticatedJCS: true}, []string{"there/s"}},
	} {
		st := &cache.Status{Endpoints: []cache.EndpointStatus{{Endpoint: "E", Links: links, Security: c.running}}}
		if got := refusedPeers(st, &ccf.Config{Auxiliaries: []ccf.Auxiliary{{Name: "E", Lateral: &c.next}}}, isOwn); !slices.Equal(got, c.want) {
			t.Errorf("%s: refused peers = %q, want %q", name, got, c.want)
		}
	}
}
