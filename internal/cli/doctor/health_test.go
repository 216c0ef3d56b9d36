// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"

	"lateral/internal/history"
)

func TestLasting(t *testing.T) {
	slow := history.Finding{Topic: history.TopicSpeed, Subject: "a", Level: history.Warning, Saw: "a lags", Until: minLasting}
	brief, routine, link := slow, slow, slow
	brief.Subject, brief.Until = "b", 1
	routine.Subject, routine.Level = "c", history.OK
	link.Subject, link.Topic = "d", history.TopicMesh
	if got := lasting([]history.Finding{brief, routine, link, slow, slow}); len(got) != 1 || got[0].About[0] != "a" || got[0].Saw != slow.Saw {
		t.Errorf("%+v", got)
	}
}
