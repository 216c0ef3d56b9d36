// SPDX-License-Identifier: Apache-2.0

package view

import (
	"math/bits"
	"slices"
)

// serves reports whether the hosts that run have one view, a primary, and current copies.
func (w *world) serves() bool {
	primary := w.primary()
	return primary >= 0 && !slices.ContainsFunc(w.hosts, func(h host) bool {
		return h.machine != nil && (h.record.View.ID() != w.hosts[primary].record.View.ID() || (!h.witness && !w.reads(&h)))
	})
}

// comesToServe ends all faults of the hosts in a set, and crashes the others.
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
	answered := len(w.answered)
	for range 10 * lease / beat {
		w.run(beat)
		w.obeyStatus()
		if w.serves() && (len(w.answered) > answered || w.forked) {
			return true
		}
	}
	return false
}

// recover ends all faults, after which the hosts must come together without a command.
func (w *world) recover() {
	if !w.comesToServe(1<<len(w.hosts) - 1) {
		w.fail("the cluster does not recover")
	}
}

// checkProgress tries each smallest majority of the lasting hosts, beside the ephemeral ones. It must come to serve if
// it has a current copy.
func (w *world) checkProgress() {
	var lasting uint
	for i, h := range w.hosts {
		lasting |= uint(count(!h.ephemeral)) << i
	}
	listed, all := bits.OnesCount(lasting), uint(1)<<len(w.hosts)-1
	for set := range all {
		if listed < 3 || set|lasting != all || bits.OnesCount(set&lasting) != listed/2+1 {
			continue
		}
		branch := w.clone()
		served := branch.comesToServe(set)
		if !served && branch.mustServe(listed) {
			branch.fail("a majority with a current copy does not serve")
		}
		if w.failure == "" {
			w.failure = branch.failure
		}
	}
}

// mustServe goes by the newest view of the hosts that run. A ballot that they had to complete may have outdated them.
func (w *world) mustServe(listed int) bool {
	var newest *View
	for _, h := range w.hosts {
		if h.machine != nil && h.record.View.ID().Number > newest.ID().Number {
			newest = h.record.View
		}
	}
	if slices.ContainsFunc(w.hosts, func(h host) bool { return h.out.AwaitsTakeover }) {
		return false
	}
	stopped := slices.ContainsFunc(w.story, func(e event) bool { return e.what == "stop" })
	ephemeralVotes := slices.ContainsFunc(newest.hosts(), func(h Host) bool { return h.Ephemeral && h.Votes })
	if stopped && (len(newest.Voters()) < listed-1 || ephemeralVotes) { // the hosts that stayed have been handed the votes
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

// checkVotes follows each step: only a stop takes the voters of three or more lasting hosts below three.
func (w *world) checkVotes(v *View) {
	handed := slices.ContainsFunc(w.story, func(e event) bool { return e.what == "stop" || e.what == "takeover" })
	if v != nil && v.permanentHosts() > 2 && len(v.Voters()) < 3 && !handed {
		w.fail("%d hosts have %d votes", len(v.Hosts), len(v.Voters()))
	}
}

// obeyStatus is an operator that runs lateral takeover when all hosts run, and the lasting copies all ask for it.
func (w *world) obeyStatus() {
	asking := slices.IndexFunc(w.hosts, func(h host) bool { return h.out.AwaitsTakeover })
	undecided := slices.ContainsFunc(w.hosts, func(h host) bool {
		return h.machine == nil || !h.machine.free || (!h.ephemeral && h.machine.hasData() && !h.out.AwaitsTakeover)
	})
	if asking >= 0 && !undecided {
		w.apply(event{what: "takeover", host: asking})
	}
}
