// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"slices"
	"strings"
	"testing"

	"lateral/internal/ops/health"
	"lateral/internal/ops/history"
)

func TestOnlyPersistentFindingsAreReported(t *testing.T) {
	slow := history.Finding{Kind: health.Slow, Topic: health.TopicSpeed, Subject: "a", Level: health.Warning, Saw: "a lags", Until: minConditionSeconds}
	brief, routine, link := slow, slow, slow
	brief.Subject, brief.Until = "b", 1
	routine.Subject, routine.Level = "c", health.OK
	link.Subject, link.Kind, link.Topic = "d", health.Stalled, health.TopicMesh
	if got := persistentFindings([]history.Finding{brief, routine, link, slow, slow}); len(got) != 1 || got[0].About[0] != "a" || got[0].Saw != slow.Saw {
		t.Errorf("findings = %+v, want only the lasting slowness of a", got)
	}
}

func TestOneCollisionIsReported(t *testing.T) {
	once := history.Finding{Kind: "colliding", Topic: health.TopicLoss, Subject: "Jobs", Level: health.Failure,
		Saw: "two nodes lock (\x1b[2Jjob:*)", Cause: "the present Mode is set at cache.ccf:7"}
	got := persistentFindings([]history.Finding{once})
	if len(got) != 1 || strings.Contains(got[0].Saw, "\x1b") || !slices.Equal(got[0].Details, []string{once.Cause}) {
		t.Errorf("findings = %+v, want one with its cause and no escape sequence", got)
	}
}
