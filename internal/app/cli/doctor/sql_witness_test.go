// SPDX-License-Identifier: Apache-2.0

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
		login, peer cache.SQLWitnessHost
		failingFor  time.Duration
		severity    doctor.Severity
		saw         string
	}{
		{reachable, reachable, 0, doctor.Ok, "is ready for a failover"},
		{refused, reachable, 0, doctor.Failure, "access denied"},
		{down, reachable, time.Minute, doctor.Warning, "no route"},
		{down, reachable, time.Hour, doctor.Failure, "no route"},
		{cache.SQLWitnessHost{State: cache.SQLWitnessUnknown, Problem: "too slow"}, reachable, 0, doctor.Warning, "too slow"},
		{reachable, down, time.Minute, doctor.Warning, "b cannot use the SQL witness: no route"},
		{reachable, refused, 0, doctor.Failure, "b cannot use the SQL witness: access denied"},
	} {
		c.peer.Name = "b/lateral"
		w := &cache.SQLWitnessStatus{Used: true, Ready: true, FailingFor: c.failingFor,
			Hosts: []cache.SQLWitnessHost{{Name: "a/lateral", Self: true, State: cache.SQLWitnessReachable}, c.peer}}
		got := sqlWitnessFindings(cache.Status{Host: "a", Service: "lateral", Order: &cache.OrderStatus{SQLWitness: w}}, c.login)
		if len(got) != 1 || got[0].Severity != c.severity || !strings.Contains(got[0].Saw, c.saw) {
			t.Errorf("findings for the login %+v and the peer %+v = %+v, want one of severity %v with %q", c.login, c.peer, got, c.severity, c.saw)
		}
	}
}
