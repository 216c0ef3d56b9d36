// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
)

// Secrets is the cluster's secret, for Admin.
type Secrets interface {
	// Rotate begins to replace it on all hosts, unless that is under way.
	Rotate(ctx context.Context) error
	Secret() Secret
}

// A Secret has the cluster's secrets themselves.
type Secret struct {
	Valid []string `json:"valid"` // as lines of a file of secrets; the first is for invitations
	// Invitation is that of run --join with the first secret, or "" without the flag.
	Invitation string `json:"invitation,omitempty"`
}

var errNotRotated = errors.New("the secret is unchanged")

func (f *Front) secret(*http.Request) (any, error) { return f.Secrets.Secret(), nil }

func (f *Front) rotate(r *http.Request) (any, error) {
	if err := f.Secrets.Rotate(r.Context()); err != nil {
		return nil, fmt.Errorf("%w: %v", errNotRotated, err)
	}
	return f.Secrets.Secret(), nil
}

// Secret returns the secrets that the service accepts.
func (c *Client) Secret(ctx context.Context) (s Secret, err error) {
	err = c.requestJSON(ctx, http.MethodGet, "/v1/secret", nil, &s)
	return s, err
}

// Rotate begins to replace the cluster's secret, and returns the new one.
func (c *Client) Rotate(ctx context.Context) (s Secret, err error) {
	err = c.requestJSON(ctx, http.MethodPost, "/v1/rotate", nil, &s)
	return s, err
}
