// SPDX-License-Identifier: Apache-2.0

package resp

import "lateral/internal/resp/keyspace"

// compatAcquire makes this member the primary if the cluster has no views yet: a host of c582e3b knows no
// redis.BoundRequest.
func (c boundPath) compatAcquire() (isPrimary bool) {
	return c.session.Turn.MovesRole() && keyspace.AcquireTurn(c.session)
}

// compatRefuse answers a request for which compatAcquire has failed, unless views have begun meanwhile.
func (c boundPath) compatRefuse() (refused bool) {
	refused = c.session.Turn.MovesRole()
	if refused {
		c.endTransaction()
		c.fail(keyspace.ErrLoading)
	}
	return refused
}
