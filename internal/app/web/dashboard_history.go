// SPDX-License-Identifier: Apache-2.0

package web

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"

	"lateral/internal/ops/health"
	"lateral/internal/ops/history"
)

// health serves the data of the overview page. With the query parameter "view", the page's status
// tiles are adjusted to agree with the latest View, which the page shows next to them. It does not
// wait for a new View, because a hanging service would then delay the report that it hangs.
func (b *dashboardHandler) health(w http.ResponseWriter, r *http.Request) {
	h := b.History.Health(r.Context())
	b.mu.Lock()
	last := b.frame
	b.mu.Unlock()
	if last != nil && r.URL.Query().Has("view") {
		h.Require(last.complete)
	}
	// As in lateral status, a problem that all hosts share is shown once.
	problems, warnings := h.Status.Distinct()
	h.Status.Problems, h.Status.Warnings = append([]health.Problem{}, problems...), append([]health.Problem{}, warnings...)
	writeJSON(w, http.StatusOK, h)
}

func (b *dashboardHandler) timeline(r *http.Request) (any, error) {
	q := r.URL.Query()
	span, spanErr := intOption(q, "span", 3600, history.MinSpan, history.MaxSpan)
	end, endErr := intOption(q, "end", 0, 0, math.MaxInt64)
	if err := cmp.Or(spanErr, endErr); err != nil {
		return nil, err
	}
	s := history.Selection{Span: span, End: end, Member: q.Get("member"), Region: q.Get("region"), Overview: q.Has("overview")}
	if len(s.Member)+len(s.Region) > maxName {
		return nil, fmt.Errorf("%w: member and region have more than %d bytes", ErrRequest, maxName)
	}
	return b.History.Timeline(r.Context(), s)
}

// maxName limits the length in bytes of names that are forwarded to all members, and of keys in
// rankings.
const maxName = 1024

// intOption parses an integer query parameter, which must be between minValue and maxValue. It
// returns defaultValue if the parameter is absent.
func intOption(q url.Values, name string, defaultValue, minValue, maxValue int64) (int64, error) {
	if !q.Has(name) {
		return defaultValue, nil
	}
	n, err := strconv.ParseInt(q.Get(name), 10, 64)
	if err != nil || n < minValue || n > maxValue {
		return 0, fmt.Errorf("%w: %s %.40q is not a number from %d to %d", ErrRequest, name, q.Get(name), minValue, maxValue)
	}
	return n, nil
}

// Dashboard requests a path below /dashboard/, such as "health", and decodes the JSON response into
// its last argument. These paths are not a stable interface.
func (c *Client) Dashboard(ctx context.Context, path string, into any) error {
	return c.requestJSON(ctx, http.MethodGet, "/dashboard/"+path, nil, into)
}
