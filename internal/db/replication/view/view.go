// SPDX-License-Identifier: Apache-2.0

package view

import (
	"errors"
	"slices"
	"time"

	"lateral/cache"
)

// A HostID identifies a host for as long as it keeps its files.
type HostID uint64

// A Process identifies one run of a host.
type Process = cache.NodeID

// An Identity is what a process says about itself.
type Identity struct {
	ID        HostID  `json:"id"`
	Process   Process `json:"process"`
	Name      string  `json:"name"`
	Witness   bool    `json:"witness,omitempty"`   // it holds no data
	Ephemeral bool    `json:"ephemeral,omitempty"` // it leaves the list by stopping
	// KnowsLights is false in a view that 7ef80dee has stored. 173fc03f reads it too (compat.go).
	KnowsLights bool `json:"knows_lights,omitempty"`
}

// A Host is an entry in the list of hosts.
type Host struct {
	Identity
	Addrs   []string `json:"addrs,omitempty"`
	Current bool     `json:"current,omitempty"` // its process has every answered write
	Votes   bool     `json:"votes,omitempty"`
}

// A View never changes once it is proposed. Its methods take nil for a view without hosts.
type View struct {
	Number  uint64    `json:"number"`
	Primary HostID    `json:"primary"` // current, and a voter
	Hosts   []Host    `json:"hosts"`
	Removed []HostID  `json:"removed,omitempty"`
	Lights  []Process `json:"lights,omitempty"` // see lights.go
	Epochs  []Epoch   `json:"epochs"`           // the latest, in order; the last is that of Primary
	// TakeoverAfter is the primary's setting. No host takes over sooner.
	TakeoverAfter time.Duration `json:"takeover_after"`
}

// An ID distinguishes views, also those of different branches.
type ID struct {
	Epoch  EpochID `json:"epoch"`
	Number uint64  `json:"number"`
}

// ID returns that of the view.
func (v *View) ID() ID {
	if v == nil {
		return ID{}
	}
	return ID{v.Epoch(), v.Number}
}

// Epoch returns that of the primary.
func (v *View) Epoch() EpochID {
	if v == nil {
		return EpochID{}
	}
	return v.Epochs[len(v.Epochs)-1].EpochID
}

// start returns the position with which the primary began.
func (v *View) start() Position { return v.Epochs[len(v.Epochs)-1].Start }

func (v *View) hosts() []Host {
	if v == nil {
		return nil
	}
	return v.Hosts
}

// Host returns an entry, which is zero if the host is not listed.
func (v *View) Host(id HostID) Host {
	for i := range v.hosts() {
		if v.Hosts[i].ID == id {
			return v.Hosts[i]
		}
	}
	return Host{}
}

// IsCurrent reports whether a process is a current copy.
func (v *View) IsCurrent(p Process) bool {
	return slices.ContainsFunc(v.hosts(), func(h Host) bool { return h.Current && h.Process == p })
}

// HasRemoved reports whether an operator has removed a host.
func (v *View) HasRemoved(id HostID) bool { return v != nil && slices.Contains(v.Removed, id) }

// Voters returns the hosts that decide the next view.
func (v *View) Voters() (ids []HostID) {
	for _, h := range v.hosts() {
		if h.Votes {
			ids = append(ids, h.ID)
		}
	}
	return ids
}

// hasMajority reports whether more than half of the voters pass a test.
func (v *View) hasMajority(test func(Host) bool) bool {
	passing := v.countHosts(func(h Host) bool { return h.Votes && test(h) })
	return 2*passing > v.countHosts(func(h Host) bool { return h.Votes })
}

// Check returns an error if a view from a file or a peer lacks what the rules rely on.
func (v *View) Check() error {
	if v == nil {
		return nil
	}
	seen := map[HostID]bool{}
	for _, h := range v.Hosts {
		if h.ID == 0 || h.ID > MaxHostID || seen[h.ID] {
			return errors.New("a view with an invalid or repeated host")
		}
		seen[h.ID] = true
	}
	primary := v.Host(v.Primary)
	if len(v.Epochs) == 0 || !primary.Current || !primary.Votes || primary.Process != v.Epoch().Process {
		return errors.New("a view without a primary")
	}
	return nil
}

// MaxHostID is the largest. It is exact as a JSON number, and below the ids that Raft reserves.
const MaxHostID = 1<<53 - 1

// next returns a copy to be changed, with the next number.
func (v *View) next() *View {
	next := *v
	next.Number++
	next.Hosts, next.Removed, next.Epochs = slices.Clone(v.Hosts), slices.Clip(v.Removed), slices.Clip(v.Epochs)
	return &next
}

func (v *View) permanentHosts() int { return v.countHosts(func(h Host) bool { return !h.Ephemeral }) }

func (v *View) countHosts(test func(Host) bool) (n int) {
	for _, h := range v.hosts() {
		n += count(test(h))
	}
	return n
}

// MayLead is false for an ephemeral host beside two ordinary ones. As their primary it would be left with the only copy when they stop.
func (v *View) MayLead(host Identity) bool {
	return !host.Ephemeral || v.countHosts(func(h Host) bool { return !h.Ephemeral && !h.Witness }) < 2
}

// HasHeir reports whether a current copy other than one host may lead.
func (v *View) HasHeir(of HostID) bool {
	return slices.ContainsFunc(v.hosts(), func(h Host) bool { return h.Current && h.ID != of && v.MayLead(h.Identity) })
}

// IsPair reports whether only two hosts can have a vote, so that TakeoverAfter applies.
func (v *View) IsPair() bool { return len(v.Hosts) == 2 || v.permanentHosts() == 2 }

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}

// prefer compares two conditions, of which a true one is the larger.
func prefer(a, b bool) int { return count(a) - count(b) }
