// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"net/http"
	"net/url"

	"lateral/cache"
)

// Hosts changes the list of hosts of the ordered regions. A *lateral.Node implements it.
type Hosts interface {
	RemoveHost(ctx context.Context, name string) (cache.HostStatus, error)
	Leave(ctx context.Context) error
	Reset(rejoin bool) error
	Takeover(ctx context.Context, confirm bool) (risk string, err error)
}

// A Takeover is the answer about a host that is to go on without the missing ones.
type Takeover struct {
	Done bool   `json:"done"`
	Risk string `json:"risk"` // what may be lost
}

func (f *Front) removeHost(r *http.Request) (any, error) {
	return f.Hosts.RemoveHost(r.Context(), r.URL.Query().Get("host"))
}

func (f *Front) leave(r *http.Request) (any, error) { return struct{}{}, f.Hosts.Leave(r.Context()) }

func (f *Front) reset(r *http.Request) (any, error) {
	return struct{}{}, f.Hosts.Reset(r.URL.Query().Has("rejoin"))
}

// takeover describes one for GET, and carries it out for POST.
func (f *Front) takeover(r *http.Request) (any, error) {
	confirm := r.Method == http.MethodPost
	risk, err := f.Hosts.Takeover(r.Context(), confirm)
	return Takeover{confirm, risk}, err
}

func (f *Front) failover(r *http.Request) (any, error) {
	return f.Failover(r.Context(), r.URL.Query().Get("host"))
}

// RemoveHost is lateral.Node.RemoveHost at the service.
func (c *Client) RemoveHost(ctx context.Context, name string) (host cache.HostStatus, err error) {
	err = c.requestJSON(ctx, http.MethodPost, "/v1/remove?host="+url.QueryEscape(name), nil, &host)
	return host, err
}

// Leave is lateral.Node.Leave at the service.
func (c *Client) Leave(ctx context.Context) error {
	return c.requestJSON(ctx, http.MethodPost, "/v1/leave", nil, &struct{}{})
}

// Reset is lateral.Node.Reset at the service.
func (c *Client) Reset(ctx context.Context, rejoin bool) error {
	path := "/v1/reset"
	if rejoin {
		path += "?rejoin"
	}
	return c.requestJSON(ctx, http.MethodPost, path, nil, &struct{}{})
}

// Takeover is lateral.Node.Takeover at the service.
func (c *Client) Takeover(ctx context.Context, confirm bool) (t Takeover, err error) {
	method := http.MethodGet
	if confirm {
		method = http.MethodPost
	}
	err = c.requestJSON(ctx, method, "/v1/takeover", nil, &t)
	return t, err
}

// Failover is lateral.Node.Failover at the service.
func (c *Client) Failover(ctx context.Context, name string) (primary cache.HostStatus, err error) {
	err = c.requestJSON(ctx, http.MethodPost, "/v1/failover?host="+url.QueryEscape(name), nil, &primary)
	return primary, err
}
