// SPDX-License-Identifier: Apache-2.0

package cache

import "lateral/internal/base/textfmt"

// ErrPassedThrough refuses a request for keys, or a change of users, while the source of a live import is in charge. It wraps
// ErrLoading, which tells a program that the call had no effect.
var ErrPassedThrough error = passedThroughError{}

type passedThroughError struct{}

func (passedThroughError) Unwrap() error { return ErrLoading }
func (passedThroughError) Error() string {
	return "the source of an import is in charge of keys and users; use them through the Redis port, or run lateral import --switch first"
}

// A Reason explains why a node is not ready to serve.
type Reason struct {
	Name   string `json:"reason"`           // one of ReasonNames
	Region string `json:"region,omitempty"` // set for ReasonRegion
	Why    string `json:"why"`              // a description for people
}

// The values of Reason.Name. They are a stable interface.
const (
	ReasonStopping = "stopping" // the node is handing its data over before it stops
	ReasonRegion   = "region"   // a region is missing data that peers hold
	// ReasonMesh means that the node may be partitioned from others, or that a complete mesh is
	// required and has not been reached yet.
	ReasonMesh   = "mesh"
	ReasonImport = "import" // the source of a live import cannot serve this host's clients
)

// ReasonNames lists all values of Reason.Name.
var ReasonNames = []string{ReasonStopping, ReasonRegion, ReasonMesh, ReasonImport}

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
		why = append(why, Reason{Name: ReasonStopping, Why: "it is stopping, and is handing over its sessions"})
	}
	if s.Access.ImportFailure != "" {
		why = append(why, Reason{Name: ReasonImport, Why: s.Access.ImportFailure})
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

// Alone returns the reasons why the node may be partitioned from other members, for the endpoints
// that serve despite that.
func (s *Status) Alone() (why []string) {
	for _, e := range s.Endpoints {
		if e.Apart != "" && e.Served {
			why = append(why, e.Apart)
		}
	}
	return why
}

// Unready returns the reasons why the node is not ready, as text.
func (s *Status) Unready() (why []string) {
	for _, r := range s.Reasons() {
		why = append(why, r.String())
	}
	return why
}
