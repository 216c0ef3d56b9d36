// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"slices"
	"testing"
)

func TestSettingsOfAHost(t *testing.T) {
	c, err := Parse(Source{Name: "a.ccf", Data: []byte("Mode=ordered\nwitness=yes\nEphemeral=true\nTakeoverAfter=Never\njcs.region.L.cacheattributes.Mode=exact\n")})
	if err != nil {
		t.Fatal(err)
	}
	exact, _ := c.Region("L")
	if l := c.Auxiliaries[0].Lateral; !l.Witness || !l.Ephemeral || l.TakeoverAfter >= 0 || !exact.Witness {
		t.Errorf("want an ephemeral witness that never takes over, got endpoint %+v\nand exact region %+v", l, exact)
	}
	if !slices.ContainsFunc(c.Effective(), func(s Setting) bool { return s.Value == "never" }) {
		t.Error("effective settings do not show TakeoverAfter as never")
	}
	for _, text := range []string{"TakeoverAfter=0", "TakeoverAfter=-1", "TakeoverAfter=30", "LinkTimeout=never", "Witness=true\nStandalone=true",
		"FoundingHosts=3\nStandalone=true"} {
		if _, err := Parse(Source{Name: "a.ccf", Data: []byte(text)}); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
