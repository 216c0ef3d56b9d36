// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"

	"lateral/cache"
	"lateral/internal/regions/cached"
)

// A token names a write, for reads elsewhere that are to see it: a session
// whose next request goes to another node reads what it wrote (Terry et al.,
// PDIS 1994). docs/jcs/modes.md, "Read your writes", says what that promises.

// WithToken returns a context for reads that are to see a write, named by the
// token that PutToken or RemoveToken returned, of the same key. A node whose
// copy is older asks its peers before it answers; if none has what is asked
// for the error is cache.ErrNotCurrent. A text that is no token makes the
// reads fail with cache.ErrToken; "" asks for nothing.
func WithToken(ctx context.Context, token string) context.Context {
	return cached.WithToken(ctx, token)
}

// PutToken is Put, and returns a token for reads elsewhere that are to see the
// value (WithToken). With ErrNotReplicated there is one, too: the value is
// stored here.
func (r *Region[V]) PutToken(ctx context.Context, key string, v V) (token string, err error) {
	val, err := r.encode(key, v)
	if err != nil {
		return "", err
	}
	rep, err := r.do(ctx, cache.Command{Op: cache.Put, Key: key, Value: val})
	return cache.Token{Stamp: rep.Stamp}.String(), err
}

// RemoveToken is Remove, and returns a token for reads elsewhere that are to
// see the removal: a session that is logged out is so at once, wherever the
// next request goes.
func (r *Region[V]) RemoveToken(ctx context.Context, key string) (token string, err error) {
	rep, err := r.do(ctx, cache.Command{Op: cache.Remove, Key: key})
	return cache.Token{Stamp: rep.Stamp, Removed: true}.String(), err
}
