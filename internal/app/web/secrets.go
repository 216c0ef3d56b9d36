// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"lateral/internal/base/cache"
)

// Secrets gives the Admin routes access to the cluster's secret.
type Secrets interface {
	// Rotate starts replacing the secret on all hosts, except for the excluded ones.
	Rotate(ctx context.Context, excluded []string) error
	Plan() cache.RotationPlan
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

func (f *Front) rotationPlan(*http.Request) (any, error) { return f.Secrets.Plan(), nil }

func (f *Front) rotate(r *http.Request) (any, error) {
	if err := f.Secrets.Rotate(r.Context(), r.URL.Query()["exclude"]); err != nil {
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
func (c *Client) Rotate(ctx context.Context) (Secret, error) { return c.RotateWithout(ctx, nil) }

// RotateWithout begins to replace the cluster's secret on all hosts but the excluded ones, and returns the
// secrets that the service then accepts.
func (c *Client) RotateWithout(ctx context.Context, excluded []string) (s Secret, err error) {
	err = c.requestJSON(ctx, http.MethodPost, "/v1/rotate?"+url.Values{"exclude": excluded}.Encode(), nil, &s)
	return s, err
}

// RotationPlan returns whom a rotation would involve. It fails for a service of an older release.
func (c *Client) RotationPlan(ctx context.Context) (plan cache.RotationPlan, err error) {
	err = c.requestJSON(ctx, http.MethodGet, "/v1/rotate", nil, &plan)
	return plan, err
}
