// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"

	"lateral/internal/base/cache"
	"lateral/internal/regions/cached"
)

// A token identifies a write, so that a read on another node can demand to see it. This gives a
// session read-your-writes consistency when its next request goes to another node (Terry et al.,
// PDIS 1994). docs/jcs/modes.md, "Read your writes", describes the guarantee.

// WithToken returns a context whose reads must see a given write. token is the result of PutToken
// or RemoveToken for the same key. A node that has an older version queries its peers before it
// answers. If no peer has the write, the read fails with cache.ErrNotCurrent. An invalid token
// makes reads fail with cache.ErrToken, and "" imposes no requirement. Local and invalidated
// regions ignore tokens.
func WithToken(ctx context.Context, token string) context.Context {
	return cached.WithToken(ctx, token)
}

// PutToken stores a value, and returns a token with which reads on other nodes can demand to see it
// (see [WithToken]). The token is also valid if the error is cache.ErrNotReplicated, because the
// value is then stored on this node.
func (r *Region[V]) PutToken(ctx context.Context, key string, v V) (token string, err error) {
	val, err := r.encode(key, v)
	if err != nil {
		return "", err
	}
	rep, err := r.do(ctx, cache.Command{Op: cache.Put, Key: key, Value: val})
	return cache.Token{Stamp: rep.Stamp}.String(), err
}

// RemoveToken removes a key, and returns a token with which reads on other nodes can demand to see
// the removal (see [WithToken]). For example, a logout then takes effect at once, whichever node
// gets the next request.
func (r *Region[V]) RemoveToken(ctx context.Context, key string) (token string, err error) {
	rep, err := r.do(ctx, cache.Command{Op: cache.Remove, Key: key})
	return cache.Token{Stamp: rep.Stamp, Removed: true}.String(), err
}
