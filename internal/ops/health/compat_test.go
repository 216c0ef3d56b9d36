// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"testing"
)

func TestRefusedPeerHasOneRemedy(t *testing.T) {
	s := Status{
		Databases: []Database{{Region: "RespDB0", Mode: "ordered"}, {Region: "Pages", Mode: "replicate"}},
		Problems: []Problem{
			{Code: Down, Subject: "old/s", Details: []string{"the release of old/s is " + TooOldByTwo}, Remedy: "restart"},
			{Code: "host-outdated", Subject: "new/s", Remedy: "lateral takeover"},
			{Code: Excluded, Subject: "old/s"},
			{Code: Differ, Subject: "RespDB0"},
			{Code: Down, Subject: "gone/s", Details: []string{"no route"}, Remedy: "restart"},
			{Code: Excluded, Subject: "slow/s"},
			{Code: Differ, Subject: "Pages"},
		},
	}
	s.adviseUpgrade()
	var got []string
	for _, p := range s.Problems {
		got = append(got, p.Subject+": "+p.Remedy)
	}
	const ways = "upgrade through 7ef80dee and 173fc03f" + orStopAll + withoutFiles
	want := []string{"old/s: " + ways, "new/s: " + ways, "gone/s: restart", "slow/s: ", "Pages: "}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
