// SPDX-License-Identifier: Apache-2.0

package health

import (
	"testing"

	"lateral/internal/base/cache"
)

// A waiting rotation is reported once for all services, and with only the service that holds it up.
func TestWaitingRotationNamesItsCauseOnce(t *testing.T) {
	r := &cache.Rotation{Pending: true, Awaited: []cache.AwaitedHost{{Name: "a/gw", Why: cache.WhyAcceptsOld}, {Name: "b/admin", Why: "it is not linked"}}}
	e := cache.EndpointStatus{Security: cache.Security{Rotation: r}}
	gateway := cache.Status{Host: "a", Service: "gw", Endpoints: []cache.EndpointStatus{e, e}}
	admin := cache.Status{Host: "a", Service: "admin", Endpoints: []cache.EndpointStatus{e}}
	find := func(nodes ...cache.Status) []Problem {
		return Of(nodes...).Select(func(c *Condition) bool { return c.Code == "rotation-waits" })
	}
	if got := Join([]Status{{Problems: find(gateway)}, {Problems: find(admin)}}).Problems; len(got) != 1 {
		t.Errorf("joined problems of two services = %+v, want one", got)
	}
	got := find(gateway, admin)
	if want := "the rotation waits for b/admin (it is not linked)"; len(got) != 1 || got[0].Value != want {
		t.Errorf("problems = %+v, want only %q", got, want)
	}
}
