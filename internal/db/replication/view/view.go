// SPDX-License-Identifier: Apache-2.0

package view

import (
	"errors"
	"slices"
	"time"

	"lateral/internal/base/cache"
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
	Witness   bool    `json:"witness,omitempty"`   // the host votes, but holds no data
	Ephemeral bool    `json:"ephemeral,omitempty"` // the host leaves the list when it stops
	// KnowsLights is a constant of the protocol, and every process sets it. It is false only in views
	// that release 7ef80dee has stored, and the checksum of a stored view covers it.
	KnowsLights bool `json:"knows_lights,omitempty"`
}

// A Host is an entry in the list of hosts.
type Host struct {
	Identity
	Addrs   []string `json:"addrs,omitempty"`
	Current bool     `json:"current,omitempty"` // in sync: the listed process has every acknowledged write
	Votes   bool     `json:"votes,omitempty"`
}

func (h Host) hasAnyAddr(addrs []string) bool {
	return slices.ContainsFunc(addrs, func(a string) bool { return slices.Contains(h.Addrs, a) })
}

// A View is one version of the cluster configuration. It never changes once it has been proposed.
// Most methods treat a nil View as a view without hosts.
type View struct {
	Number  uint64    `json:"number"`
	Primary HostID    `json:"primary"` // always in sync, and a voter
	Hosts   []Host    `json:"hosts"`
	Removed []HostID  `json:"removed,omitempty"`
	Lights  []Process `json:"lights,omitempty"` // light hosts that may hold a lease; see light_hosts.go
	Epochs  []Epoch   `json:"epochs"`           // the latest epochs, oldest first; the last one is the epoch of Primary
	// TakeoverAfter is how long the replica of a pair may wait for a silent primary before it takes
	// over. It is a constant of the protocol: every view that this host builds says Never.
	TakeoverAfter time.Duration `json:"takeover_after"`
	// Arbiter is the token that decides between the two voters, or ""; see arbitration.go.
	Arbiter string `json:"arbiter,omitempty"`
	// Dismissed lists the hosts that a takeover has removed, and that have neither returned nor been
	// removed by the operator since. Their IDs are also in Removed. Unlike other removed hosts, they
	// may rejoin under a new ID; see leaveBranch.
	Dismissed []Host `json:"dismissed,omitempty"`
}

// An ID identifies a view uniquely, even across branches.
type ID struct {
	Epoch  EpochID `json:"epoch"`
	Number uint64  `json:"number"`
}

// ID returns the ID of the view.
func (v *View) ID() ID {
	if v == nil {
		return ID{}
	}
	return ID{v.Epoch(), v.Number}
}

// Epoch returns the ID of the current primary's epoch.
func (v *View) Epoch() EpochID {
	if v == nil {
		return EpochID{}
	}
	return v.Epochs[len(v.Epochs)-1].EpochID
}

// start returns the log position at which the current epoch began.
func (v *View) start() Position { return v.Epochs[len(v.Epochs)-1].Start }

func (v *View) hosts() []Host {
	if v == nil {
		return nil
	}
	return v.Hosts
}

// Host returns the entry for a host, or the zero Host if it is not listed.
func (v *View) Host(id HostID) Host {
	for i := range v.hosts() {
		if v.Hosts[i].ID == id {
			return v.Hosts[i]
		}
	}
	return Host{}
}

// IsInSync reports whether the view lists a process as in sync. That includes the primary.
func (v *View) IsInSync(p Process) bool {
	return slices.ContainsFunc(v.hosts(), func(h Host) bool { return h.Current && h.Process == p })
}

// HasRemoved reports whether an operator has removed a host, directly or by a takeover. No later
// view lists that ID again.
func (v *View) HasRemoved(id HostID) bool { return v != nil && slices.Contains(v.Removed, id) }

// HasDismissed reports whether a host is in View.Dismissed.
func (v *View) HasDismissed(id HostID) bool {
	return v != nil && slices.ContainsFunc(v.Dismissed, func(h Host) bool { return h.ID == id })
}

// maxRemoved and maxDismissed limit how many removed hosts a view remembers.
const maxRemoved, maxDismissed = 1024, 64

// appendBounded appends an element to a list, and drops the oldest elements beyond limit.
func appendBounded[T any](list []T, element T, limit int) []T {
	return append(list[max(0, len(list)+1-limit):], element)
}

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

// Check validates a view from a file or a peer. It returns an error if the view breaks an invariant
// that the protocol relies on.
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
	if v.IsArbitrated() && len(v.Voters()) != 2 {
		return errors.New("an arbitrated view without two voters")
	}
	return nil
}

// MaxHostID is the largest valid HostID. It is exactly representable as a JSON number, and is below
// the IDs that Raft reserves.
const MaxHostID = 1<<53 - 1

// next returns a copy of the view with the next number, which the caller may modify.
func (v *View) next() *View {
	next := *v
	next.Number++
	next.TakeoverAfter, next.Dismissed = Never, slices.Clone(v.Dismissed)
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

// MayLead reports whether a host may be elected to accept writes. An ephemeral host may not if the
// view has two permanent data hosts, because as their primary it would be left with the only copy
// of the data when they shut down.
func (v *View) MayLead(host Identity) bool {
	return !host.Ephemeral || v.countHosts(func(h Host) bool { return !h.Ephemeral && !h.Witness }) < 2
}

// HasSuccessor reports whether a host other than the given one is in sync, and may be elected.
func (v *View) HasSuccessor(id HostID) bool {
	return slices.ContainsFunc(v.hosts(), func(h Host) bool { return h.Current && h.ID != id && v.MayLead(h.Identity) })
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}

// prefer compares two booleans for use with cmp.Or. True is greater than false.
func prefer(a, b bool) int { return count(a) - count(b) }
