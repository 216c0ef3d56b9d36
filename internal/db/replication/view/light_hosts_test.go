// SPDX-License-Identifier: Apache-2.0

package view

import (
	"slices"
	"testing"

	"lateral/internal/testutil/lab"
)

// The model runs one light host at a time, which can reach every primary. The event "light" starts the
// next light host, while the previous one keeps its lease.
const (
	maxLights  = 3
	firstLight = Process(1000)
)

// A lightLease is the latest lease that a light host was granted.
type lightLease struct {
	until Time
	epoch EpochID
}

func (w *world) describeLights(h *host, in *Input) {
	in.KnowsLeases = h.out.Leads
	if h.out.Leads && w.lights > 0 {
		in.LightLease = min(h.out.DownAfter, lease)
	}
	for i, until := range h.waitsUntil {
		if w.now < until {
			in.LeasedLights = append(in.LeasedLights, firstLight+Process(i))
		}
	}
	if w.lights > 0 {
		in.LinkedLights = []Process{firstLight + Process(w.lights-1)}
	}
}

// inheritLights makes a new primary wait for the leases that light hosts may hold from earlier primaries.
func (w *world) inheritLights(h *host) {
	h.waitsUntil = [maxLights]Time{}
	if h.out.LeasesEnded {
		return
	}
	for _, process := range h.machine.View.Lights {
		h.waitsUntil[process-firstLight] = w.now + lease - h.out.LeasesAge
	}
}

// leaseLights checks that a primary waits for every lease that a light host still holds, and then renews
// the lease of the running light host.
func (w *world) leaseLights(h *host) {
	epoch := h.machine.View.Epoch()
	for i, l := range w.leases {
		if !w.lossAllowed && w.now < l.until && l.epoch.First <= epoch.First && h.waitsUntil[i] < l.until {
			w.fail("the primary does not wait for the lease of light host %d", i)
		}
	}
	i, until := w.lights-1, min(w.now+min(h.out.DownAfter, lease), h.out.Lease)
	if h.out.Writes && w.now < until && slices.Contains(h.out.Lights, firstLight+Process(i)) {
		w.leases[i], h.waitsUntil[i] = lightLease{until, epoch}, max(h.waitsUntil[i], until)
	}
}

// A new primary waits for the leases of all light hosts, whichever fault interrupts the view changes that
// add one light host and drop another.
func TestSearchWithLightHosts(t *testing.T) {
	lab.Slow(t)
	lab.Sequential(t)
	for _, kinds := range []string{"d", "dd", "ddw", "ddd"}[:lab.Count(3, 4)] {
		w := newWorld(kinds)
		for _, step := range []string{"light 0", "1s", "light 0"} {
			w.play(step)
		}
		if w.leases[0].until == 0 {
			t.Fatal("the light host has no lease before the search, want one:", w)
		}
		if len(kinds) < 3 {
			search(t, w, lab.Count(1, 2))
			continue
		}
		search(t, w, 1)
		// With three hosts, two faults at arbitrary moments would take millions of runs. So inject the first
		// fault immediately.
		for _, e := range lab.Count(nil, w.events()) {
			branch := w.clone()
			branch.apply(e)
			search(t, branch, 1)
		}
	}
}
