// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"net/http"
	"net/url"
)

// A Recovery is the answer about an exact region without a majority.
type Recovery struct {
	Recovered bool   `json:"recovered"`
	Risk      string `json:"risk"` // what may be lost
}

// recoverRegion describes a recovery for GET, and carries it out for POST.
func (f *Front) recoverRegion(r *http.Request) (any, error) {
	confirm := r.Method == http.MethodPost
	risk, err := f.Recover(r.Context(), r.URL.Query().Get("region"), confirm)
	return Recovery{confirm, risk}, err
}

// Recover is lateral.Node.Recover at the service.
func (c *Client) Recover(ctx context.Context, region string, confirm bool) (r Recovery, err error) {
	method := http.MethodGet
	if confirm {
		method = http.MethodPost
	}
	err = c.requestJSON(ctx, method, "/v1/recover?region="+url.QueryEscape(region), nil, &r)
	return r, err
}
