// SPDX-License-Identifier: Apache-2.0

package keyspace

// AcquireTurn takes the turn, and makes this member the primary if it is not. It is for a cluster with a host of
// c582e3b, whose primary takes no Export.
func AcquireTurn(s *Session) (taken bool) {
	taken = s.Turn.Take()
	if taken {
		return true
	}
	s.MayWait()
	term, _ := s.Turn.order.AcquireWithoutViews(s.ctx)
	s.Turn.hold(term)
	return term != nil
}

// MovesRole reports whether the cluster has no views yet, so that AcquireTurn works.
func (t *Turn) MovesRole() bool { return !t.order.HasViews() }
