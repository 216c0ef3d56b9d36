// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"net/http"
	"net/url"
)

// A Recovery is the response to a request to recover an exact region that has lost its majority.
// Recovered is false if the recovery was only described.
type Recovery struct {
	Recovered bool   `json:"recovered"`
	Risk      string `json:"risk"` // what may be lost
}

// recoverRegion describes the risk of a recovery for GET, and performs the recovery for POST.
func (f *Front) recoverRegion(r *http.Request) (any, error) {
	confirm := r.Method == http.MethodPost
	risk, err := f.Recover(r.Context(), r.URL.Query().Get("region"), confirm)
	return Recovery{confirm, risk}, err
}

// Recover reports what recovering an exact region may lose, and recovers the region if confirm is
// true. See lateral.Node.Recover.
func (c *Client) Recover(ctx context.Context, region string, confirm bool) (r Recovery, err error) {
	method := http.MethodGet
	if confirm {
		method = http.MethodPost
	}
	err = c.requestJSON(ctx, method, "/v1/recover?region="+url.QueryEscape(region), nil, &r)
	return r, err
}
