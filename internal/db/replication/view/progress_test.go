// SPDX-License-Identifier: Apache-2.0

package view

import (
	"math/bits"
	"slices"
	"strings"
)

// serves reports whether there is a primary, all running hosts agree on the membership, and all of them except
// witnesses can serve reads. Hosts that the operator has removed do not count. Nor do hosts that keep writes which the
// primary lacks.
func (w *world) serves() bool {
	primary := w.primary()
	return primary >= 0 && !slices.ContainsFunc(w.hosts, func(h host) bool {
		v := w.hosts[primary].record.View
		removed := v.HasRemoved(h.record.Host) && !v.HasDismissed(h.record.Host)
		keepsWrites := h.dismissed && h.out.Diverged && !strings.HasPrefix(w.hosts[primary].log, h.log)
		return h.machine != nil && !removed && !keepsWrites && (h.record.View.ID() != v.ID() || (!h.witness && !w.reads(&h)))
	})
}

// comesToServe repairs the hosts in a bit set, and crashes all other hosts. It reports whether the
// repaired hosts then start to acknowledge writes.
func (w *world) comesToServe(set uint) bool {
	w.apply(event{what: "heal"})
	for i := range w.hosts {
		inside := set>>i&1 == 1
		if w.hosts[i].stopping && inside {
			w.apply(event{what: "kill", host: i})
		}
		switch down := w.hosts[i].machine == nil; {
		case down && inside:
			w.apply(event{what: "start", host: i})
		case !down && !inside:
			w.apply(event{what: "crash", host: i})
		}
	}
	w.run(beat)
	acknowledged := len(w.acknowledged)
	for range 10 * lease / beat {
		w.run(beat)
		w.obeyStatus()
		if w.serves() && (len(w.acknowledged) > acknowledged || w.lossAllowed) {
			return true
		}
	}
	return false
}

// recover repairs all faults, and checks that all hosts serve again.
func (w *world) recover() {
	if !w.comesToServe(1<<len(w.hosts) - 1) {
		w.fail("the cluster does not recover")
	}
}

// checkProgress checks that every minimal majority of the permanent hosts, together with the ephemeral
// hosts, starts to serve if it includes an in-sync host.
func (w *world) checkProgress() {
	var permanent uint
	for i, h := range w.hosts {
		permanent |= uint(count(!h.ephemeral)) << i
	}
	listed, all := bits.OnesCount(permanent), uint(1)<<len(w.hosts)-1
	for set := range all {
		if listed < 3 || set|permanent != all || bits.OnesCount(set&permanent) != listed/2+1 {
			continue
		}
		branch := w.clone()
		served := branch.comesToServe(set)
		if !served && branch.mustServe(listed) {
			branch.fail("a majority with an in-sync host does not serve")
		}
		if w.failure == "" {
			w.failure = branch.failure
		}
	}
}

// mustServe reports whether the running hosts are required to serve. It uses the newest membership that any of
// them knows, because completing an earlier vote may have dropped them from the in-sync set.
func (w *world) mustServe(listed int) bool {
	var newest *View
	for _, h := range w.hosts {
		if h.machine != nil && h.record.View.ID().Number > newest.ID().Number {
			newest = h.record.View
		}
	}
	stopped := slices.ContainsFunc(w.history, func(e event) bool { return e.what == "stop" })
	ephemeralVotes := slices.ContainsFunc(newest.hosts(), func(h Host) bool { return h.Ephemeral && h.Votes })
	if stopped && (len(newest.Voters()) < listed-1 || ephemeralVotes) { // stopping hosts have handed over their votes
		return false
	}
	return slices.ContainsFunc(w.hosts, func(h host) bool {
		if h.machine == nil {
			return false
		}
		own := newest.Host(h.record.Host)
		return own.Current && !own.Ephemeral && (own.Process == h.machine.self.Process || !h.record.Behind)
	})
}

// checkVotes checks that a view with three or more permanent hosts has at least three voters, unless a
// host has shut down or taken over, or the cluster is growing or shrinking.
func (w *world) checkVotes(v *View) {
	handed := slices.ContainsFunc(w.history, func(e event) bool { return e.what == "stop" || e.what == "takeover" })
	if v != nil && v.permanentHosts() > 2 && len(v.Voters()) < 3 && !handed && !w.isResizing {
		w.fail("a view of %d hosts has %d voters, want at least 3", len(v.Hosts), len(v.Voters()))
	}
}

// obeyStatus acts as an operator who follows lateral status. It requests a takeover when all hosts are
// running, and every permanent host with data asks for one.
//
// No missing host counts as lost after a timeout. So if a documented loss has left no host with all
// writes, the operator also has to end the wait for those writes.
func (w *world) obeyStatus() {
	asks := func(h host) bool { return w.lossAllowed && h.out.LacksWrites }
	asking := slices.IndexFunc(w.hosts, asks)
	undecided := slices.ContainsFunc(w.hosts, func(h host) bool {
		return h.machine == nil || !h.machine.free || (!h.ephemeral && h.machine.hasData() && !asks(h))
	})
	if asking >= 0 && !undecided {
		w.apply(event{what: "takeover", host: asking})
	}
}
