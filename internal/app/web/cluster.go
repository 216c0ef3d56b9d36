// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"net/http"

	"lateral/internal/ops/health"
)

// ClusterStatus is the health of a cluster, with its hosts, databases and problems. Its JSON form
// is a stable interface.
type ClusterStatus = health.Status

// cluster returns the ClusterStatus. Peers are queried through the history monitor; without a
// monitor, the result is based on this node's status alone.
func (f *Front) cluster(r *http.Request) (any, error) {
	if f.Dashboard == nil || f.Dashboard.History == nil {
		st := f.Status()
		return health.Evaluate(&st, health.ReportOf(&st, f.reasons(&st))), nil
	}
	return f.Dashboard.History.ClusterStatus(r.Context())
}

// Cluster returns the health of the cluster, as the service sees it.
func (c *Client) Cluster(ctx context.Context) (ClusterStatus, error) {
	var st ClusterStatus
	err := c.requestJSON(ctx, http.MethodGet, "/v1/cluster", nil, &st)
	return st, err
}
