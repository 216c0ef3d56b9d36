// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/doctor"
)

// The doctor reports what a fresh login shows, even if the status is still ready.
func TestSQLWitnessFindings(t *testing.T) {
	reachable := cache.SQLWitnessHost{State: cache.SQLWitnessReachable}
	down := cache.SQLWitnessHost{State: cache.SQLWitnessFailing, Problem: "no route"}
	refused := cache.SQLWitnessHost{State: cache.SQLWitnessFailing, Problem: "access denied", Refused: true}
	for _, c := range []struct {
		login, known cache.SQLWitnessHost
		failingFor   time.Duration
		severity     doctor.Severity
		saw          string
	}{
		{reachable, reachable, 0, doctor.Ok, "is ready for a failover"},
		{refused, reachable, 0, doctor.Failure, "access denied"},
		{down, reachable, 0, doctor.Warning, "no route"},
		{cache.SQLWitnessHost{State: cache.SQLWitnessUnknown, Problem: "too slow"}, reachable, 0, doctor.Warning, "too slow"},
		{down, down, time.Minute, doctor.Warning, "no route"},
		{down, down, time.Hour, doctor.Failure, "no route"},
	} {
		c.known.Name, c.known.Self = "a/lateral", true
		w := &cache.SQLWitnessStatus{Used: true, Ready: true, FailingFor: c.failingFor, Hosts: []cache.SQLWitnessHost{c.known}}
		st := cache.Status{Host: "a", Service: "lateral", Order: &cache.OrderStatus{SQLWitness: w}}
		got := append(reportedBy(st), sqlWitnessFindings(&st, c.login)...)
		if len(got) != 1 || got[0].Severity != c.severity || !strings.Contains(got[0].Saw, c.saw) {
			t.Errorf("findings for the login %+v and the known state %+v = %+v, want one of severity %v with %q", c.login, c.known, got, c.severity, c.saw)
		}
	}
}
