// SPDX-License-Identifier: Apache-2.0

package arbiter

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// A rowModel is two processes that share one row. Each process reads and swaps in separate steps.
type rowModel struct {
	row       Row
	history   []string // the values that the row has had, oldest first
	processes [2]rowProcess
	claimed   string // the token of the hosts' view
	steps     []string
}

type rowProcess struct {
	state    State
	attempts uint64
	// These fields describe a swap that has been prepared, and not yet sent. value is "" if there is none.
	read  Row
	value string
	next  State
	// lastWrite is the length of the history after the last swap whose success the process has seen.
	lastWrite int
}

// newRowModel returns two processes that have both found the same token.
func newRowModel() rowModel {
	m := rowModel{row: Row{Server: "a", Boot: "1"}}
	for i := range m.processes {
		m.prepare(i, "")
		m.swap(i, true)
	}
	m.claimed = m.processes[0].state.Token
	return m
}

// prepare reads the row, and computes the value of a claim, or of a check if claim is "".
func (m *rowModel) prepare(i int, claim string) {
	p := &m.processes[i]
	p.attempts++
	p.read = m.row
	p.value, p.next = p.state.advance(m.row, Request{Host: uint64(1 + i), Process: uint64(11 + i), Claim: claim}, p.attempts)
}

// swap sends the prepared swap. If answered is false, the process does not learn the outcome.
func (m *rowModel) swap(i int, answered bool) {
	p := &m.processes[i]
	if m.row == p.read {
		m.row.Value, m.history = p.value, append(slices.Clip(m.history), p.value)
		if answered {
			p.state, p.lastWrite = p.next, len(m.history)
		}
	}
	p.value = ""
}

// successors returns the states after each possible next step. A step may lose writes only if mayFail is true.
func (m rowModel) successors(mayFail bool) (next []rowModel, failures int) {
	add := func(name string, step func(*rowModel)) {
		after := m
		after.steps = append(slices.Clip(m.steps), name)
		step(&after)
		next = append(next, after)
	}
	if mayFail {
		add("the table is dropped", func(m *rowModel) { m.row.Value = "" })
		for age, value := range m.history {
			add(fmt.Sprint("failover to a replica with write ", age), func(m *rowModel) { m.row = Row{value, "b", "1"} })
			add(fmt.Sprint("restart of a standby with write ", age), func(m *rowModel) { m.row = Row{value, "a", "2"} })
			// The package comment describes the restore that cannot be detected: one that keeps a host's last write.
			if age+1 < min(m.processes[0].lastWrite, m.processes[1].lastWrite) {
				add(fmt.Sprint("restore of write ", age), func(m *rowModel) { m.row.Value = value })
			}
		}
	}
	failures = len(next)
	for i, p := range m.processes {
		switch {
		case p.value != "":
			add(fmt.Sprint(i, " swaps"), func(m *rowModel) { m.swap(i, true) })
			add(fmt.Sprint(i, " swaps without an answer"), func(m *rowModel) { m.swap(i, false) })
		case p.state.Claimed == "":
			add(fmt.Sprint(i, " reads for a claim"), func(m *rowModel) { m.prepare(i, m.claimed) })
			fallthrough
		default:
			add(fmt.Sprint(i, " reads for a check"), func(m *rowModel) { m.prepare(i, "") })
		}
	}
	return next, failures
}

// At most one process wins a token, in every order of seven reads, swaps and lost answers, with at most one failure
// of the store among them.
func TestOnlyOneProcessWinsAToken(t *testing.T) {
	wins := 0
	var explore func(m rowModel, stepsLeft int, mayFail bool)
	explore = func(m rowModel, stepsLeft int, mayFail bool) {
		first, second := m.processes[0].state.OutcomeOf(m.claimed), m.processes[1].state.OutcomeOf(m.claimed)
		if first == Won && second == Won {
			t.Fatalf("both processes have won after these steps, want at most one:\n%s", strings.Join(m.steps, "\n"))
		}
		if first == Won || second == Won {
			wins++
		}
		if stepsLeft == 0 {
			return
		}
		next, failures := m.successors(mayFail)
		for i, after := range next {
			explore(after, stepsLeft-1, mayFail && i >= failures)
		}
	}
	explore(newRowModel(), 7, true)
	if wins == 0 {
		t.Error("no process has won in any order, want some")
	}
}

// A host of release 5c49f551 drops the field boot from the row. The token stays valid, but not across a restart.
func TestRowWithoutBoot(t *testing.T) {
	for boot, want := range map[string]Outcome{"1": Won, "2": Void} {
		m := newRowModel()
		m.row.Value, m.row.Boot = strings.Replace(m.row.Value, `"boot":"1",`, "", 1), boot
		m.prepare(0, m.claimed)
		m.swap(0, true)
		if got := m.processes[0].state.OutcomeOf(m.claimed); got != want {
			t.Errorf("outcome of a claim in run %s of the server = %v, want %v", boot, got, want)
		}
	}
}

func TestRepeatedClaimFindsItsOwnWin(t *testing.T) {
	m := newRowModel()
	for _, step := range []struct {
		process  int
		answered bool
		want     Outcome
	}{{0, false, Undecided}, {1, true, Lost}, {0, true, Won}} {
		m.prepare(step.process, m.claimed)
		m.swap(step.process, step.answered)
		if got := m.processes[step.process].state.OutcomeOf(m.claimed); got != step.want {
			t.Errorf("outcome for process %d = %v, want %v", step.process, got, step.want)
		}
	}
}

// Each host reaches its own copy of the row, as after cloning a machine with its SQL server. The copies have the
// same token, but each lacks the marks that the other host announces.
func TestCopiesOfTheRowAreDetected(t *testing.T) {
	original := newRowModel()
	clone := original
	clone.prepare(1, "")
	clone.swap(1, true)
	request := Request{Host: 1, Process: 11, Claim: original.claimed, PeerHost: 2, Peer: clone.processes[1].state.Report}
	if _, got := original.processes[0].state.advance(original.row, request, 9); got.Outcome != Void {
		t.Errorf("outcome of a claim in the other copy = %v, want Void (%v)", got.Outcome, Void)
	}
}

// Whatever the row contains, a check yields a token and a value that the store can hold. A process wins only the
// token that it has claimed.
func FuzzRow(f *testing.F) {
	f.Add(newRowModel().row.Value, "b-1")
	f.Add(`{"marks":null}`, "")
	f.Add("not JSON", "b-1")
	f.Fuzz(func(t *testing.T, value, claim string) {
		written, state := State{}.advance(Row{Value: value, Server: "a"}, Request{Host: 1, Process: 11, Claim: claim}, 2)
		if state.Token == "" || written == "" || state.Claimed != claim {
			t.Errorf("advance(%q) = %q, %+v; want a value, a token and the claim %q", value, written, state, claim)
		}
	})
}
