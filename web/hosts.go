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

func (f *Front) hostRoutes(m *http.ServeMux) {
	m.HandleFunc("POST /v1/remove", func(w http.ResponseWriter, r *http.Request) {
		host, err := f.Hosts.RemoveHost(r.Context(), r.URL.Query().Get("host"))
		answerOrFail(w, host, err)
	})
	m.HandleFunc("POST /v1/leave", func(w http.ResponseWriter, r *http.Request) {
		answerOrFail(w, struct{}{}, f.Hosts.Leave(r.Context()))
	})
	m.HandleFunc("POST /v1/reset", func(w http.ResponseWriter, r *http.Request) {
		answerOrFail(w, struct{}{}, f.Hosts.Reset(r.URL.Query().Has("rejoin")))
	})
	m.HandleFunc("GET /v1/takeover", f.takeover)
	m.HandleFunc("POST /v1/takeover", f.takeover)
}

// takeover describes one for GET, and carries it out for POST.
func (f *Front) takeover(w http.ResponseWriter, r *http.Request) {
	confirm := r.Method == http.MethodPost
	risk, err := f.Hosts.Takeover(r.Context(), confirm)
	answerOrFail(w, Takeover{confirm, risk}, err)
}

func answerOrFail(w http.ResponseWriter, v any, err error) {
	if err != nil {
		fail(w, err)
		return
	}
	answer(w, http.StatusOK, v)
}

// RemoveHost is lateral.Node.RemoveHost at the service.
func (c *Client) RemoveHost(ctx context.Context, name string) (host cache.HostStatus, err error) {
	err = c.ask(ctx, http.MethodPost, "/v1/remove?host="+url.QueryEscape(name), nil, &host)
	return host, err
}

// Leave is lateral.Node.Leave at the service.
func (c *Client) Leave(ctx context.Context) error {
	return c.ask(ctx, http.MethodPost, "/v1/leave", nil, &struct{}{})
}

// Reset is lateral.Node.Reset at the service.
func (c *Client) Reset(ctx context.Context, rejoin bool) error {
	path := "/v1/reset"
	if rejoin {
		path += "?rejoin"
	}
	return c.ask(ctx, http.MethodPost, path, nil, &struct{}{})
}

// Takeover is lateral.Node.Takeover at the service.
func (c *Client) Takeover(ctx context.Context, confirm bool) (t Takeover, err error) {
	method := http.MethodGet
	if confirm {
		method = http.MethodPost
	}
	err = c.ask(ctx, method, "/v1/takeover", nil, &t)
	return t, err
}
