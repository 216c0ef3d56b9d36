// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"net/http"
	"net/url"

	"lateral/internal/base/cache"
)

// Hosts changes the cluster's member list, which holds the hosts that share the databases. A
// *lateral.Node implements it.
type Hosts interface {
	RemoveHost(ctx context.Context, name string) (cache.HostStatus, error)
	Leave(ctx context.Context) error
	Reset(rejoin bool) error
	Takeover(ctx context.Context, confirm bool) (risk string, err error)
}

// A Takeover is the response to a request that this host continue without the missing hosts. Done
// is false if the takeover was only described.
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

// takeover describes the risk of a takeover for GET, and performs the takeover for POST.
func (f *Front) takeover(r *http.Request) (any, error) {
	confirm := r.Method == http.MethodPost
	risk, err := f.Hosts.Takeover(r.Context(), confirm)
	return Takeover{confirm, risk}, err
}

func (f *Front) failover(r *http.Request) (any, error) {
	return f.Failover(r.Context(), r.URL.Query().Get("host"))
}

// RemoveHost removes a host from the cluster's member list. See lateral.Node.RemoveHost.
func (c *Client) RemoveHost(ctx context.Context, name string) (host cache.HostStatus, err error) {
	err = c.requestJSON(ctx, http.MethodPost, "/v1/remove?host="+url.QueryEscape(name), nil, &host)
	return host, err
}

// Leave removes the service's own host from the cluster's member list. See lateral.Node.Leave.
func (c *Client) Leave(ctx context.Context) error {
	return c.requestJSON(ctx, http.MethodPost, "/v1/leave", nil, &struct{}{})
}

// Reset makes the service start as a new host next time. See lateral.Node.Reset.
func (c *Client) Reset(ctx context.Context, rejoin bool) error {
	path := "/v1/reset"
	if rejoin {
		path += "?rejoin"
	}
	return c.requestJSON(ctx, http.MethodPost, path, nil, &struct{}{})
}

// Takeover reports what may be lost if the service continues without the missing hosts, and does so
// if confirm is true. See lateral.Node.Takeover.
func (c *Client) Takeover(ctx context.Context, confirm bool) (t Takeover, err error) {
	method := http.MethodGet
	if confirm {
		method = http.MethodPost
	}
	err = c.requestJSON(ctx, method, "/v1/takeover", nil, &t)
	return t, err
}

// Failover makes the named host the primary, or the fastest replica if name is "". See
// lateral.Node.Failover.
func (c *Client) Failover(ctx context.Context, name string) (primary cache.HostStatus, err error) {
	err = c.requestJSON(ctx, http.MethodPost, "/v1/failover?host="+url.QueryEscape(name), nil, &primary)
	return primary, err
}
