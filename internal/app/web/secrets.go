// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
)

// Secrets gives the Admin routes access to the cluster's secret.
type Secrets interface {
	// Rotate starts replacing the secret on all hosts, unless a rotation is already in progress.
	Rotate(ctx context.Context) error
	Secret() Secret
}

// A Secret holds the cluster's secrets in plain text.
type Secret struct {
	Valid []string `json:"valid"` // in the format of a secrets file; the first is used for invitations
	// Invitation is the invitation given to lateral run --join, updated with the first secret. It
	// is "" if the service was started without that flag.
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

// Rotate begins to replace the cluster's secret, and returns the secrets that the service then
// accepts.
func (c *Client) Rotate(ctx context.Context) (s Secret, err error) {
	err = c.requestJSON(ctx, http.MethodPost, "/v1/rotate", nil, &s)
	return s, err
}
