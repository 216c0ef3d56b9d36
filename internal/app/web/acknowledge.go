// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"net/http"

	"lateral/internal/base/cache"
)

func (f *Front) acknowledge(r *http.Request) (any, error) {
	ended, err := f.Acknowledge()
	return append([]cache.Partition{}, ended...), err
}

// Acknowledge clears the alerts about writes that were discarded after a network partition or lost
// by the backing tier, and returns the partitions concerned. See lateral.Node.Acknowledge.
func (c *Client) Acknowledge(ctx context.Context) (ended []cache.Partition, err error) {
	err = c.requestJSON(ctx, http.MethodPost, "/v1/acknowledge", nil, &ended)
	return ended, err
}
