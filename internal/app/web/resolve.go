// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"net/http"

	"lateral/internal/base/cache"
)

// resolve returns the keys that c.Key may mean. There can be several, because Java keys of
// different types can have the same text.
func (f *Front) resolve(ctx context.Context, c cache.Command) (cache.Resolution, error) {
	if f.Resolve == nil {
		return cache.Resolution{Keys: []string{c.Key}}, nil
	}
	return f.Resolve(ctx, c)
}

// find runs a get, touch or take for each key that c.Key resolves to, and stops at the first key
// that exists.
func (f *Front) find(ctx context.Context, c cache.Command) (rep cache.Reply, err error) {
	res, err := f.resolve(ctx, c)
	for _, key := range res.Keys {
		if err != nil || rep.Found {
			break
		}
		c.Key = key
		rep, err = f.Do(ctx, c)
	}
	return rep, err
}

// explain returns the explanation for the most likely key that key resolves to.
func (f *Front) explain(ctx context.Context, region, key string) (cache.Explanation, error) {
	if f.checkRegionExists(region) != nil { // resolving would create the region
		return f.Explain(ctx, region, key)
	}
	res, err := f.resolve(ctx, cache.Command{Op: cache.Get, Region: region, Key: key})
	if err != nil {
		return cache.Explanation{}, err
	}
	return f.Explain(ctx, region, res.Keys[0])
}

// write applies a change to the first key that c.Key resolves to. A removal or an update also
// removes the other keys that it resolves to.
func (f *Front) write(ctx context.Context, c cache.Command) (Done, error) {
	res, err := f.resolve(ctx, c)
	if err != nil {
		return Done{}, err
	}
	c.Key = res.Keys[0]
	rep, err := f.Do(ctx, c)
	d := DoneOf(c.Op, &rep)
	if err != nil || c.Op == cache.Put || c.Op == cache.PutIfAbsent {
		return d, err
	}
	d.Java, d.JavaDown, d.Unmatched, d.Uncertain = res.Java, res.JavaDown, res.Unmatched, res.Uncertain
	for _, key := range res.Keys[1:] {
		rep, err = f.Do(ctx, cache.Command{Op: cache.Remove, Origin: c.Origin, Region: c.Region, Key: key, Acks: c.Acks})
		if err != nil {
			return d, err
		}
		d.Found = d.Found || rep.Found
	}
	for _, group := range res.Groups {
		_, err = f.Do(ctx, cache.Command{Op: cache.RemoveGroup, Origin: c.Origin, Region: c.Region, Key: group, Acks: c.Acks})
		if err != nil {
			return d, err
		}
	}
	return d, nil
}

func (f *Front) removals(r *http.Request) (any, error) {
	c, err := parseCommand(r, cache.Keys)
	if err == nil {
		err = f.checkRegionAccess(r, c.Region)
	}
	if err != nil || f.JavaRemovals == nil {
		return []cache.JavaRemoval{}, err
	}
	return f.JavaRemovals(c.Region, c.Pattern)
}
