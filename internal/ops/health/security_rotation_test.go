// SPDX-License-Identifier: Apache-2.0

package health

import (
	"testing"

	"lateral/internal/base/cache"
)

// A waiting rotation is reported once for a node, and with only the service that holds it up.
func TestWaitingRotationNamesItsCauseOnce(t *testing.T) {
	r := &cache.Rotation{Pending: true, Awaited: []cache.AwaitedHost{{Name: "a/gw", Why: cache.WhyAcceptsOld}, {Name: "b/admin", Why: "it is not linked"}}}
	e := cache.EndpointStatus{Security: cache.Security{Rotation: r}}
	got := Of(cache.Status{Endpoints: []cache.EndpointStatus{e, e}}).Select(func(c *Condition) bool { return c.Code == "rotation-waits" })
	if want := "the rotation waits for b/admin (it is not linked)"; len(got) != 1 || got[0].Value != want {
		t.Errorf("problems = %+v, want only %q", got, want)
	}
}
