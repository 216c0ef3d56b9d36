// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"net/http"
)

func (f *Front) acknowledge(*http.Request) (any, error) { return struct{}{}, f.Acknowledge() }

// Acknowledge clears the alert about keys that the backing tier has lost. See lateral.Node.Acknowledge.
func (c *Client) Acknowledge(ctx context.Context) error {
	return c.requestJSON(ctx, http.MethodPost, "/v1/acknowledge", nil, new(any))
}
