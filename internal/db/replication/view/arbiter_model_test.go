// SPDX-License-Identifier: Apache-2.0

package view

import (
	"fmt"
	"slices"
	"strings"
)

// An arbiterModel is the store that decides between two hosts. It has the contract of package arbiter, whose own
// tests check that contract: a token is never used twice, and at most one process wins it.
//
// The link of a host to itself, world.links[i][i], stands for that host's connection to the store. So "isolate 0"
// also disconnects host 0 from the store, "cut 0 1" separates only the two hosts, and "cut 0 0" only affects the store.
type arbiterModel struct {
	exists bool
	serial int     // the number of the current token
	spent  string  // the last token that was won
	winner Process // the process that has won it
}

func (a *arbiterModel) token() string { return fmt.Sprint("t", a.serial) }

// An arbiterCall is a claim on its way to the store, or the answer on its way back.
type arbiterCall struct {
	claim         string
	answered, won bool
}

// An arbiterClient is what a host's process has learned from the store.
type arbiterClient struct {
	token, won string
	answered   string // the token of the last claim that was answered
}

// addArbiter creates the store, and turns the setting on for all hosts.
func (w *world) addArbiter() {
	w.arbiter.exists = true
	for i := range w.hosts {
		w.hosts[i].usesArbiter = true
	}
}

// describeArbiter adds the arbiter to the input of a host's step. A periodic step first checks the store's token.
func (w *world) describeArbiter(i int, periodic bool, in *Input) {
	if !w.arbiter.exists {
		return
	}
	h := &w.hosts[i]
	if !h.usesArbiter {
		h.client.token = ""
		return
	}
	if periodic && w.links[i][i] <= slow {
		h.client.token = w.arbiter.token()
	}
	in.Arbiter = ArbiterInput{Enabled: true, Token: h.client.token, Won: h.client.won}
}

// sendClaim sends the claim that a host's last step has asked for, unless it is in transit or has been answered.
func (w *world) sendClaim(i int) {
	h := &w.hosts[i]
	if h.out.Claim == "" || h.out.Claim == h.client.answered || !h.usesArbiter || w.links[i][i] == cut {
		return
	}
	if !slices.ContainsFunc(w.queue, func(m message) bool { return m.from == i && m.call.claim != "" }) {
		w.queue = append(w.queue, message{from: i, to: i, sender: h.machine.self.Process, call: arbiterCall{claim: h.out.Claim}})
	}
}

// deliverArbiterCall applies a claim to the store and queues the answer, or gives an answer to its host. The answer
// is a message of its own, so that it can be lost or delayed after the store has decided.
func (w *world) deliverArbiterCall(m message) {
	a := &w.arbiter
	if m.call.answered {
		c := &w.hosts[m.to].client
		c.answered, c.won = m.call.claim, ""
		if m.call.won {
			c.won = m.call.claim
		}
		return
	}
	if m.call.claim == a.token() {
		a.spent, a.winner = m.call.claim, m.sender
		a.serial++
	}
	m.call.answered, m.call.won = true, a.spent == m.call.claim && a.winner == m.sender
	w.queue = append(w.queue, m)
}

// arbiterEvents returns the events that can happen to the store and to the hosts' setting.
func (w *world) arbiterEvents() (list []event) {
	if !w.arbiter.exists {
		return nil
	}
	list = append(list, event{what: "forget"})
	for i, h := range w.hosts {
		if h.ephemeral || h.witness {
			continue
		}
		list = append(list, event{what: "toggle", host: i})
		if w.links[i][i] == open {
			list = append(list, event{"cut", i, i, 0}, event{"stall", i, i, 0})
		}
		if h.machine != nil && !h.lingers {
			list = append(list, event{what: "linger", host: i})
		}
	}
	return list
}

// loseUnstoredViews is called when a host with a hung disk exits. With an arbiter, that host may have continued
// alone in views that it could not store, and may use their numbers again.
//
// If no other permanent host has the acknowledged writes either, this is a documented case of data loss: a host with
// a faulty disk has exited, and no other host with the latest writes is available.
func (w *world) loseUnstoredViews(exiting *host) {
	if !w.arbiter.exists || !exiting.out.Leads || exiting.machine.View.ID() == exiting.hung.record.View.ID() {
		return
	}
	hasCopy := func(h host) bool {
		return h.machine != exiting.machine && !h.ephemeral && strings.HasPrefix(h.log, w.acknowledged)
	}
	w.reusesNumbers = true
	w.lossAllowed = w.lossAllowed || !slices.ContainsFunc(w.hosts, hasCopy)
}
