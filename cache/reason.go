// SPDX-License-Identifier: Apache-2.0

package cache

import "lateral/internal/base/textfmt"

// A Reason is why a node is not ready for work.
type Reason struct {
	Name   string `json:"reason"`           // one of ReasonNames
	Region string `json:"region,omitempty"` // of ReasonRegion
	Why    string `json:"why"`              // in words
}

// Names of reasons: a stable interface.
const (
	ReasonStopping = "stopping" // it hands its sessions over before it stops
	ReasonRegion   = "region"   // a region lacks what peers hold
	ReasonMesh     = "mesh"     // the mesh has not been complete yet, if that is demanded; or the node may be separated from others
)

// ReasonNames has all of them.
var ReasonNames = []string{ReasonStopping, ReasonRegion, ReasonMesh}

// String returns the reason in words.
func (r Reason) String() string {
	if r.Region != "" {
		return textfmt.Region(r.Region) + ": " + r.Why
	}
	return r.Why
}

// Reasons returns why the node is not ready to serve, as far as it knows; none if it is ready.
func (s *Status) Reasons() (why []Reason) {
	if s.Stopping {
		why = append(why, Reason{Name: ReasonStopping, Why: "it stops and hands its sessions over"})
	}
	for _, e := range s.Endpoints {
		if e.Apart != "" && !e.Served {
			why = append(why, Reason{Name: ReasonMesh, Why: e.Apart})
		}
	}
	for _, r := range s.Regions {
		if !r.Ready {
			why = append(why, Reason{Name: ReasonRegion, Region: r.Region, Why: r.Unready})
		}
	}
	return why
}

// Alone returns why the node may be separated from other members although it is ready.
func (s *Status) Alone() (why []string) {
	for _, e := range s.Endpoints {
		if e.Apart != "" && e.Served {
			why = append(why, e.Apart)
		}
	}
	return why
}

// Unready returns Reasons in words.
func (s *Status) Unready() (why []string) {
	for _, r := range s.Reasons() {
		why = append(why, r.String())
	}
	return why
}
