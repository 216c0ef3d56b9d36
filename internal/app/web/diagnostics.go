// SPDX-License-Identifier: Apache-2.0

package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"lateral/internal/base/cache"
)

// verifyTimeout limits the requests that involve other members, such as a verification. It is
// shorter than the server's write timeout, so that the response can still be sent.
const verifyTimeout = 50 * time.Second

func (f *Front) verify(r *http.Request) (any, error) {
	q, err := url.ParseQuery(r.URL.RawQuery)
	for name := range q {
		if name != "region" && name != "repair" {
			err = fmt.Errorf("%w: option %.40q, where verify has region, repair", ErrRequest, name)
		}
	}
	repair, flagErr := boolOption(q, "repair")
	if err := cmp.Or(err, flagErr); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), verifyTimeout)
	defer cancel()
	return f.Verify(ctx, q.Get("region"), repair)
}

func (f *Front) survey(r *http.Request) (any, error) {
	if f.Survey == nil {
		return nil, fmt.Errorf("%w: this listener does not offer surveys", ErrRequest)
	}
	ctx, cancel := context.WithTimeout(r.Context(), verifyTimeout)
	defer cancel()
	return f.Survey(ctx), nil
}

// java responds with the keys that the Java nodes hold, or with complete elements if the parameter
// values is set.
func (f *Front) java(r *http.Request) (any, error) {
	c, err := parseCommand(r, cache.GetMatching)
	if err == nil {
		err = f.checkRegionAccess(r, c.Region)
	}
	if err == nil {
		var values bool
		if values, err = boolOption(r.URL.Query(), "values"); !values {
			c.Op = cache.Keys
		}
	}
	var held []cache.JavaHeld
	if err == nil && f.AskJava != nil {
		ctx, cancel := context.WithTimeout(r.Context(), verifyTimeout)
		defer cancel()
		held, err = f.AskJava(ctx, c)
	}
	if err != nil {
		return nil, err
	}
	out := make([]JavaHeld, len(held))
	for i := range held {
		out[i] = JavaHeldOf(&held[i])
		for k, e := range held[i].Elements {
			out[i].Elements[k] = f.element(e)
		}
	}
	return out, nil
}

func (f *Front) explainKey(r *http.Request) (any, error) {
	c, err := parseCommand(r, cache.Get)
	if err != nil {
		return nil, err
	}
	return f.explain(r.Context(), c.Region, c.Key)
}
