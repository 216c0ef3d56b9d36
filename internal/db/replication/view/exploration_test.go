// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"flag"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// These are the groups of events that the model checker can inject. world.apply defines the events.
const (
	messageFaults = " drop timeout"
	linkFaults    = " slow stall cut isolate pause heal"
	exits         = " kill crash power start"
	commands      = " stop failover"
	arbiterFaults = " forget"
	diskFaults    = " hang linger"
	leaseChanges  = " shorten lengthen"
	takeovers     = " takeover isolate heal kill crash start"
	allEvents     = messageFaults + linkFaults + exits + commands + arbiterFaults
)

// failoverWindow is long enough for a lease to expire, and for a new primary to acknowledge a write.
const failoverWindow = 2 * lease

// outageWindow is long enough for MaxRestartWait to pass.
const outageWindow = 4 * lease

// arbitrated is the setup of two hosts that have agreed on the arbiter's first token.
const arbitrated = "arbiter; 2s; token t0"

// shortLeases makes all hosts use shortDownAfter, with five heartbeats per lease as in the product.
const shortLeases = "interval 160ms; down-after 800ms; 2.5s"

// explorations lists the model checker's configurations, each with the maximum number of events in regular and
// nightly runs.
var explorations = []struct {
	name string
	scope
	gateDepth, nightlyDepth int
}{
	{"pair", scope{"dd", "1s", allEvents, failoverWindow}, 2, 2},
	{"pair-restarts", scope{"dd", "1s", exits, lease / 2}, 4, 4},
	{"pair-rejoin", scope{"dd", "kill 1; 2s; start 1", allEvents, failoverWindow}, 1, 2},
	{"pair-partitioned", scope{"dd", "1s; isolate 1", exits + " pause heal", failoverWindow}, 2, 3},
	{"pair-outage", scope{"dd", "1s", allEvents, outageWindow}, 1, 2},
	{"pair-outdated", scope{"dd", "1s; isolate 1; 3s; crash 1", exits + " heal", outageWindow}, 1, 3},
	// The operator takes over, although the other hosts may still be serving, and those hosts return.
	{"pair-takeover", scope{"dd", "1s; isolate 1; 2.5s", takeovers, lease}, 2, 4},
	{"pair-return", scope{"dd", "1s; crash 0; 3s; takeover 1; 1s", takeovers + " slow stall drop", lease}, 2, 3},
	{"witness-takeover", scope{"ddw", "1s; isolate 1; 2.5s; takeover 1", takeovers + " reconnect", lease}, 2, 2},
	{"witness-outage", scope{"ddw", "1s", " isolate pause heal crash start", outageWindow}, 1, 1},
	{"witness", scope{"ddw", "1s", allEvents, failoverWindow}, 1, 2},
	{"witness-restarts", scope{"ddw", "1s", exits, lease / 2}, 2, 2},
	{"witness-rejoin", scope{"ddw", "kill 1; 2s; start 1", allEvents, failoverWindow}, 1, 1},
	// The replica has just lost its link to the primary, so both compete for the witness's vote.
	{"witness-contested", scope{"ddw", "1s; cut 0 1; 1s", allEvents, failoverWindow}, 1, 1},
	// The primary is partitioned, and may return while the other hosts elect its successor.
	{"witness-election", scope{"ddw", "1s; isolate 0; 2s", " reconnect stall timeout", lease / 2}, 2, 3},
	// The primary has lost its links one after the other, so its lease depends only on the witness's promise not
	// to elect another host.
	{"witness-promise", scope{"ddw", "interval 200ms; 1s; cut 0 1; 1.6s; cut 0 2", exits, lease / 2}, 2, 2},
	// The primary proposes to drop a slow replica, while the witness's votes are delayed.
	{"witness-demotion", scope{"ddw", "1s; stall 2 0; lag 1", " heal stall timeout", lease / 4}, 2, 2},
	// Both data hosts answer reads while their disks block an election. In the second scope, the disks have just resumed.
	{"witness-stalled", scope{"ddw", stalledElection, allEvents, failoverWindow}, 1, 1},
	{"witness-resumed", scope{"ddw", stalledElection + "; heal", allEvents, failoverWindow}, 1, 2},
	{"witness-reboot", scope{"ddw", "1s; power 0; start 0", allEvents, failoverWindow}, 1, 1},
	// With the product's heartbeat interval, leases end later and elections begin sooner.
	{"witness-timing", scope{"ddw", "interval 200ms; 1s", " cut isolate pause heal crash start", failoverWindow}, 1, 1},
	{"arbiter", scope{"dd", arbitrated, allEvents, failoverWindow}, 1, 2},
	{"arbiter-outage", scope{"dd", arbitrated, allEvents, outageWindow}, 1, 1},
	{"arbiter-restarts", scope{"dd", arbitrated, exits, lease / 2}, 3, 4},
	{"arbiter-rejoin", scope{"dd", arbitrated + "; kill 1; 2s; start 1", allEvents, failoverWindow}, 1, 2},
	// The hosts have lost each other, and both are about to claim the token.
	{"arbiter-contested", scope{"dd", arbitrated + "; cut 0 1; 1s", allEvents + diskFaults, lease}, 2, 2},
	// The replica is about to win the token, and the primary may return at any moment.
	{"arbiter-election", scope{"dd", arbitrated + "; isolate 0; 1.5s", allEvents + diskFaults + " reconnect", lease}, 2, 2},
	// The token has been replaced, so the hosts are about to agree on a new one.
	{"arbiter-renewal", scope{"dd", arbitrated + "; forget", allEvents + diskFaults, lease}, 1, 2},
	// The primary asks for the waiver that lets it turn the arbiter off.
	{"arbiter-waiver", scope{"dd", arbitrated + "; toggle 0", " isolate kill crash start", failoverWindow}, 2, 3},
	// The primary has been asked to hand over.
	{"arbiter-handover", scope{"dd", arbitrated + "; failover 0 1", " isolate stall drop kill crash start", failoverWindow}, 1, 2},
	{"arbiter-setting", scope{"dd", arbitrated, " toggle cut crash start heal", failoverWindow}, 2, 3},
	// A witness process joins, and takes the arbiter's place.
	{"arbiter-growth", scope{"dd", arbitrated + "; resizing; add-witness; start 2", allEvents, lease}, 1, 1},
	// The witness process is being removed, so the arbiter takes its place.
	{"arbiter-shrinking", scope{"ddw", "arbiter; 1s; resizing; remove 0 2", allEvents, lease}, 1, 1},
	{"arbiter-timing", scope{"dd", "interval 200ms; " + arbitrated, " cut stall isolate pause heal crash start", failoverWindow}, 1, 2},
	{"short-pair", scope{"dd", shortLeases, allEvents, lease}, 1, 2},
	{"short-witness", scope{"ddw", shortLeases, allEvents, lease}, 1, 1},
	{"short-arbiter", scope{"dd", arbitrated + "; " + shortLeases, allEvents, lease}, 1, 2},
	// The hosts disagree about the length of a lease, because the setting or a host's release changes.
	{"changing-witness", scope{"ddw", shortLeases, leaseChanges + " isolate", lease / 2}, 1, 2},
	{"changing-arbiter", scope{"dd", arbitrated + "; " + shortLeases, leaseChanges + " cut isolate", lease / 2}, 1, 2},
	// All hosts have just shortened their leases, and the long leases are still running.
	{"shortened-witness", scope{"ddw", "interval 160ms; 1s; down-after 800ms", " cut isolate kill crash start", lease}, 1, 2},
	// The witness has shortened its leases, and restarts while the primary relies on its earlier promise.
	{"shortened-restart", scope{"ddw", "interval 160ms; 1s; shorten 1; shorten 2; cut 0 1; 0.6s; cut 0 2; crash 2", " start", lease}, 1, 1},
}

func TestMain(m *testing.M) {
	lab.CollectRarely()
	m.Run()
}

var (
	deepFlag  = flag.Bool("deep", false, "run TestExploration with the depths of the nightly run")
	depthFlag = flag.Int("depth", 0, "run TestExploration with this many events in every scope")
)

// In every run within the scopes, two primaries never hold a lease, every elected host has all
// acknowledged writes, no host with a lease lacks one, and the cluster recovers in the end.
func TestExploration(t *testing.T) {
	lab.Slow(t)
	lab.Sequential(t)
	for _, s := range explorations {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			depth := s.gateDepth
			if *deepFlag {
				depth = s.nightlyDepth
			}
			depth = cmp.Or(*depthFlag, depth)
			x := explore(s.scope, depth)
			if x.failure != "" {
				t.Fatal(x.failure)
			}
			t.Logf("depth %d: %d states and %d runs, of which %d reached a documented loss", depth, len(x.visited), x.runs, x.lossyRuns)
		})
	}
}

// The explorer finds a violation, and prints a scenario that reproduces it. The violation here is the
// second primary after a takeover by hand in a partition, which the setup tells the checks not to accept.
func TestExplorerPrintsAReproducibleScenario(t *testing.T) {
	x := explore(scope{hosts: "dd", setup: "forbid-loss; isolate 1; 3s", events: "takeover", window: lease}, 1)
	want, scenario, found := strings.Cut(x.failure, "\nTo reproduce it, add this to testdata/scenarios.txt:\ndd: ")
	if !found {
		t.Fatalf("failure = %q, want a violation with a scenario", x.failure)
	}
	w := newWorld("dd")
	w.playAll(scenario)
	got, _, _ := strings.Cut(w.failure, "\n")
	if got == "" || !strings.HasPrefix(want, got) {
		t.Errorf("replaying %q failed with %q, want %q", scenario, got, want)
	}
}
