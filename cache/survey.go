// SPDX-License-Identifier: Apache-2.0

package cache

import "time"

// A Survey is what the members of one group could receive and reach when all of them sent,
// listened and dialled at the same time. Its JSON form is a stable interface.
type Survey struct {
	Cluster string     `json:"cluster"`
	Group   string     `json:"group,omitempty"` // "" if members are listed, not discovered
	At      time.Time  `json:"at"`
	Members []Surveyed `json:"members"` // the one that was asked first
}

// Surveyed is one member's report for a Survey.
type Surveyed struct {
	Party
	ID      string `json:"id,omitempty"`
	Receive bool   `json:"receive"` // it listens
	// Asked says how the report was obtained: self, link, or the member that forwarded it. ""
	// means that the member could not be asked, and Why has the reason.
	Asked string `json:"asked,omitempty"`
	Why   string `json:"why,omitempty"`

	Interfaces []SurveyedInterface `json:"interfaces,omitempty"` // on which it sends to the group and listens
	Heard      []SurveyedPacket    `json:"heard,omitempty"`      // by multicast, its own packets included
	Reached    []SurveyedDial      `json:"reached,omitempty"`    // by TCP
	Linked     []string            `json:"linked,omitempty"`     // ids of the members it has a link with
	Regions    map[string]string   `json:"regions,omitempty"`    // name → mode
	// Skew is how far the clocks of linked members are ahead of its own, by id.
	Skew map[string]time.Duration `json:"skew_ns,omitempty"`
	// Faults are those of its own MeshStatus.
	Faults []Fault `json:"faults,omitempty"`
}

// A SurveyedInterface is a network interface that a member uses for its group.
type SurveyedInterface struct {
	Name   string `json:"name"`
	Addr   string `json:"addr,omitempty"`
	MTU    int    `json:"mtu,omitempty"`    // maximum size of a packet in bytes; 0 is not known
	Reason string `json:"reason,omitempty"` // why it cannot send or receive
}

// A SurveyedPacket is a packet of a member that was received on an interface.
type SurveyedPacket struct {
	ID        string `json:"id"`
	Interface string `json:"interface"`
	From      string `json:"from"` // address
	Packets   int    `json:"packets"`
}

// A SurveyedDial is one attempt to connect.
type SurveyedDial struct {
	ID    string        `json:"id,omitempty"`
	Addr  string        `json:"addr"`
	Local string        `json:"local,omitempty"` // the source address
	Took  time.Duration `json:"took_ns"`
	How   DialFailure   `json:"how,omitempty"` // the kind of failure, if it failed
	Why   string        `json:"why,omitempty"` // in words

	// Fits is the size in bytes of the largest test packet that arrived; the first one is the
	// largest that both ends support. 0: none was sent, or not even a small one was
	// acknowledged.
	Fits int `json:"fits,omitempty"`
	Lost int `json:"lost,omitempty"` // size of the smallest packet that did not arrive; 0: none was lost
}

// A DialFailure is a kind of failure to connect.
type DialFailure string

// The kinds of failures.
const (
	DialRefused     DialFailure = "refused"     // no process listens there
	DialSilent      DialFailure = "silent"      // no answer in time
	DialUnreachable DialFailure = "unreachable" // no route
	DialFailed      DialFailure = "failed"      // another error
)

// Take adds a member's own report, or the reason why there is none. The identity stays as it
// was known before.
func (s *Surveyed) Take(word *Surveyed, err error) {
	if err != nil {
		s.Asked, s.Why = "", err.Error()
		return
	}
	s.Interfaces, s.Heard, s.Reached, s.Linked = word.Interfaces, word.Heard, word.Reached, word.Linked
	s.Regions, s.Skew, s.Faults = word.Regions, word.Skew, word.Faults
	if s.Addr == "" {
		s.Addr = word.Addr
	}
}
