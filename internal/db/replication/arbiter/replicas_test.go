// SPDX-License-Identifier: Apache-2.0

package arbiter

import "testing"

// Two hosts never write the same state of the row on different servers, whatever they have last announced. If the servers
// replicate to each other, such writes conflict.
func TestHostsNeverWriteOnDifferentServers(t *testing.T) {
	ofA, _ := State{}.advance(Row{Server: "a"}, Request{Host: 1, Process: 1}, 1)
	announcements := []Report{{}}
	for _, server := range []string{"a", "b"} {
		hash := Row{Server: server}.serverHash()
		announcements = append(announcements, Report{Server: hash}, Report{Server: hash, Problem: "down"})
	}
	for _, claim := range []string{"", "1-1"} {
		for _, first := range announcements {
			for _, second := range announcements {
				writes := func(value, server string, r Request) bool {
					r.Claim = claim
					_, abstains := State{}.abstain(Row{Value: value, Server: server}, r)
					return !abstains
				}
				host1, host2 := Request{Host: 1, PeerHost: 2, Peer: second}, Request{Host: 2, PeerHost: 1, Peer: first}
				if writes("", "a", host1) && writes("", "b", host2) {
					t.Errorf("both hosts create the row after announcing %+v and %+v", first, second)
				}
				if writes(ofA, "a", host1) && writes(ofA, "b", host2) {
					t.Errorf("both hosts update the row after announcing %+v and %+v", first, second)
				}
				// Host 1 may adopt the row only on the server that host 2 has announced.
				if writes(ofA, "b", host1) && second.Server != (Row{Server: "b"}).serverHash() {
					t.Errorf("host 1 adopts the row after host 2 has announced %+v", second)
				}
			}
		}
	}
}

// A host that has seen the row disappear does not win the token when an earlier state of the row comes back.
func TestMissingRowVoidsTheToken(t *testing.T) {
	r := Request{Host: 2, Process: 2, PeerHost: 1}
	value, state := State{}.advance(Row{Server: "a"}, r, 1)
	token := state.Token
	state, abstains := state.abstain(Row{Server: "a"}, r)
	if !abstains || state.Token != "" {
		t.Fatalf("abstain for a missing row = %+v, %t; want no token and true", state, abstains)
	}
	r.Claim = token
	if next, _ := state.abstain(Row{Server: "a"}, r); next.OutcomeOf(token) != Void {
		t.Errorf("outcome for a missing row = %v, want Void (%v)", next.OutcomeOf(token), Void)
	}
	if _, next := state.advance(Row{Value: value, Server: "a"}, r, 2); next.OutcomeOf(token) != Void {
		t.Errorf("outcome for the restored row = %v, want Void (%v)", next.OutcomeOf(token), Void)
	}
}
