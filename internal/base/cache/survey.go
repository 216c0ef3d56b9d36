// SPDX-License-Identifier: Apache-2.0

package cache

import "time"

// A Survey is the result of a network test in which all members of one discovery group send, listen
// and dial at the same time. It shows what each member received and reached. Its JSON form is a
// stable interface.
type Survey struct {
	Cluster string     `json:"cluster"`
	Group   string     `json:"group,omitempty"` // "" if members are listed, not discovered
	At      time.Time  `json:"at"`
	Members []Surveyed `json:"members"` // the member that ran the survey comes first
}

// Surveyed is one member's report for a Survey.
type Surveyed struct {
	Party
	ID      string `json:"id,omitempty"`
	Receive bool   `json:"receive"` // the member accepts connections
	// Asked says how the report was obtained: "self", "link" for a direct link, or the name of the
	// member that forwarded it. If it is "", the member could not be asked, and Why has the reason.
	Asked string `json:"asked,omitempty"`
	Why   string `json:"why,omitempty"`

	// Interfaces lists the network interfaces on which the member sends to the group and listens.
	Interfaces []SurveyedInterface `json:"interfaces,omitempty"`
	Heard      []SurveyedPacket    `json:"heard,omitempty"`   // multicast packets received, including the member's own
	Reached    []SurveyedDial      `json:"reached,omitempty"` // TCP connection attempts
	Linked     []string            `json:"linked,omitempty"`  // ids of the members it has a link with
	Regions    map[string]string   `json:"regions,omitempty"` // name → mode
	// Skew maps the ID of each linked member to how far its clock is ahead of this member's.
	Skew map[string]time.Duration `json:"skew_ns,omitempty"`
	// Faults are the faults in this member's own MeshStatus.
	Faults []Fault `json:"faults,omitempty"`
}

// A SurveyedInterface is a network interface that a member uses for its group.
type SurveyedInterface struct {
	Name   string `json:"name"`
	Addr   string `json:"addr,omitempty"`
	MTU    int    `json:"mtu,omitempty"`    // maximum size of a packet in bytes; 0 is not known
	Reason string `json:"reason,omitempty"` // why the interface cannot send or receive
}

// A SurveyedPacket is a packet of a member that was received on an interface.
type SurveyedPacket struct {
	ID        string `json:"id"`
	Interface string `json:"interface"`
	From      string `json:"from"` // the packet's source address
	Packets   int    `json:"packets"`
}

// A SurveyedDial is one attempt to connect.
type SurveyedDial struct {
	ID    string        `json:"id,omitempty"`
	Addr  string        `json:"addr"`
	Local string        `json:"local,omitempty"` // the source address
	Took  time.Duration `json:"took_ns"`
	How   DialFailure   `json:"how,omitempty"` // the kind of failure, if it failed
	Why   string        `json:"why,omitempty"` // the reason for the failure, in words

	// Fits is the size in bytes of the largest test packet that arrived. The test starts with the
	// largest size that both ends support. Fits is 0 if no packet was sent, or not even a small one
	// was acknowledged.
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

// Take copies a member's own report into s. If err is not nil, it records err as the reason why
// there is no report instead. It keeps the member's identity in s, except that it fills in an empty
// Addr.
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
