// SPDX-License-Identifier: Apache-2.0

package redis

import "lateral/internal/resp/keyspace"

// A host of c582e3b knows no BoundRequest. While the cluster has one, it has no views, and a request that needs its
// origin makes that the primary.

// compatBound reports whether a write has to run here, because the primary would not wait for the remote tier.
func compatBound(ks *keyspace.Session, r *keyspace.Region) bool {
	return r.WritesThrough() && ks.Turn.MovesRole()
}

// compatAtOrigin reports whether the request has made this member the primary, and may use all its regions.
func (s *scope) compatAtOrigin() bool { return s.request.Local() && s.session.Turn.MovesRole() }

// compatDecline ends a request whose next unit needs its origin.
func (s *scope) compatDecline(reply []byte) {
	if len(reply) > 0 { // the origin sends the rest again
		s.answer(reply)
	} else {
		s.request.Decline()
	}
}
