// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"testing"

	"lateral/internal/base/cache"
)

// A removed host has a link and no obstacle until the news of its removal arrives. join must wait through that state.
func TestLinkAloneDoesNotConfirmMembership(t *testing.T) {
	st := &cache.Status{Order: &cache.OrderStatus{Primary: "a"}, Regions: []cache.RegionStatus{{Unready: "catching up with a"}},
		Endpoints: []cache.EndpointStatus{{Links: []cache.LinkStatus{{Remote: "a"}}}}}
	if isConfirmedMember(st) {
		t.Error("a host that has only a link counts as a member")
	}
	st.Order.Relays = true
	if !isConfirmedMember(st) {
		t.Error("a host that serves through the primary does not count as a member")
	}
}
