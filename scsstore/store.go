// SPDX-License-Identifier: Apache-2.0

// Package scsstore stores the sessions of github.com/alexedwards/scs/v2 in a region of a Lateral
// node. Programs that use scs can thus share sessions between instances behind a load balancer,
// without a separate server:
//
//	store, err := scsstore.New(node, "Sessions")
//	manager := scs.New()
//	manager.Store = store
//
// The package does not import scs. [Store] implements its interfaces Store and, since scs 2.5,
// CtxStore.
//
// In a replicated region with Acks=K, an acknowledged session survives the loss of any K nodes, and
// can be found on every node. Use Acks=all, so that the next request sees the session's newest
// state on whichever node it arrives. With fewer acknowledgements, a node may serve the previous
// state until the change reaches it.
//
// With an IdleTimeout, scs stores the session at the end of every request, even one that only read
// it. Such a commit only extends the session's TTL, so it cannot undo another request's change or a
// logout. A session that was ended elsewhere during a request stays ended.
//
// scs loads and stores each session as a whole. If two concurrent requests change one session, on
// the same node or on two, the later commit wins on every node. The other change is lost, even if
// it is a logout that has not arrived yet. All scs stores behave this way; package httpsession
// merges changes instead.
//
// The keys in the region are hashes of the session tokens, so a list of keys cannot be used to take
// over a session. For that reason there is no method All, and scs's Iterate does not work.
package scsstore

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/base/cache"
)

// A Store stores scs sessions in a region. Its methods are safe for concurrent use.
//
// Its errors, which scs passes to its ErrorFunc, wrap errors of package cache: ErrStopping,
// ErrClosed, ErrTooLarge (more than cache.MaxValue, 64 MiB) or ErrNotReplicated. ErrNotReplicated
// means that fewer peers than Acks have acknowledged the write within AckTimeout. The session is
// then stored on this node, and is still being sent.
type Store struct {
	node  *lateral.Node
	store *lateral.Store
	reads *readTracker // a pointer keeps Store comparable
}

// New returns a Store that keeps sessions in the named region of n. It writes nothing to the
// region.
func New(n *lateral.Node, region string) (*Store, error) {
	if region == "" {
		return nil, errors.New("scsstore: the region name is empty; specify one, as in New(node, \"SessionCache\")")
	}
	st, err := n.Store(region)
	if err != nil {
		return nil, err
	}
	return &Store{node: n, store: st, reads: new(readTracker)}, nil
}

// keyOf returns the key in the region for a token.
func keyOf(token string) string {
	sum := sha256.Sum256([]byte(token))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// FindCtx returns the data of a session. On a miss it queries the peers, if the region's settings
// allow that.
func (s *Store) FindCtx(ctx context.Context, token string) (data []byte, found bool, err error) {
	rep, err := s.node.Do(ctx, cache.Command{Op: cache.Get, Region: s.store.Name(), Key: keyOf(token)})
	if err != nil || !rep.Found {
		return nil, false, err
	}
	s.reads.note(ctx, token, rep.Element.Value.Bytes)
	return []byte(rep.Element.Value.Bytes), true, nil
}

// CommitCtx stores a session until expiry, and waits for the acknowledgements that the region's
// Acks setting requires. If data is unchanged from what FindCtx returned in the same request, it
// only extends the session's TTL. The region's own idle time does not apply, because scs handles
// idle timeouts itself.
func (s *Store) CommitCtx(ctx context.Context, token string, data []byte, expiry time.Time) error {
	life := expiry.Sub(time.UnixMilli(s.store.Now()))
	if life <= 0 {
		return s.DeleteCtx(ctx, token)
	}
	attr := *node.OfStore(s.store).Attributes()
	attr.Eternal, attr.MaxIdle, attr.MaxLife = false, -1, life
	c := cache.Command{Op: cache.Put, Region: s.store.Name(), Key: keyOf(token), Value: cache.Value{Bytes: string(data)}, Attr: &attr}
	was, known := s.reads.lookup(ctx, token)
	if !known { // a new session
		_, err := s.node.Do(ctx, c)
		return err
	}
	if sameSession(was, c.Value.Bytes) {
		return s.extendTTL(ctx, c.Key, &attr)
	}
	// The request changed an existing session. Write conditionally, so that a session that was
	// deleted in the meantime is not created again.
	for range maxTries {
		e, found, err := s.current(ctx, c.Key)
		if err != nil || !found {
			return err
		}
		c.Seen = &e.Stamp
		if rep, err := s.node.Do(ctx, c); err != nil || !rep.Conflict {
			s.reads.note(ctx, token, c.Value.Bytes)
			return err
		}
	}
	return errBusy
}

// maxTries limits how often a write is repeated because the session was changed in between.
const maxTries = 100

var errBusy = errors.New("scsstore: too many concurrent writes to the session")

// current returns the current state of a session; a miss asks the peers.
func (s *Store) current(ctx context.Context, key string) (cache.Element, bool, error) {
	rep, err := s.node.Do(ctx, cache.Command{Op: cache.Get, Region: s.store.Name(), Key: key})
	return rep.Element, rep.Found, err
}

// extendTTL changes when a session expires, unless the session no longer exists. It does not wait
// for peers, because the request has only read.
func (s *Store) extendTTL(ctx context.Context, key string, attr *cache.Attributes) error {
	e, found, err := s.current(ctx, key)
	if err != nil || !found {
		return err
	}
	c := cache.Command{Op: cache.Expire, Region: s.store.Name(), Key: key, Attr: attr, Acks: cache.NoAcks}
	// If the session was found in an auxiliary but did not fit in memory, Expire would not find it.
	// Pass the element along with the command in that case.
	if _, here := s.store.Get(s.store.Now(), key); !here && node.OfStore(s.store).Asks() {
		c.SeenAttr, c.Value, c.Stamp, c.Accessed = e.Attr, e.Value, e.Stamp, e.Accessed
	}
	_, err = s.node.Do(ctx, c)
	return err
}

// DeleteCtx deletes a session on all nodes, even if this node does not have it. It waits for the
// acknowledgements that the region's Acks setting requires.
func (s *Store) DeleteCtx(ctx context.Context, token string) error {
	s.reads.forget(readKey{ctx.Done(), token})
	_, err := s.node.Do(ctx, cache.Command{Op: cache.Remove, Region: s.store.Name(), Key: keyOf(token)})
	return err
}

// Find returns the data of a session. It calls [Store.FindCtx] with a background context.
func (s *Store) Find(token string) (data []byte, found bool, err error) {
	return s.FindCtx(context.Background(), token)
}

// Commit stores a session until expiry. It calls [Store.CommitCtx] with a background context.
func (s *Store) Commit(token string, data []byte, expiry time.Time) error {
	return s.CommitCtx(context.Background(), token, data, expiry)
}

// Delete deletes a session. It calls [Store.DeleteCtx] with a background context.
func (s *Store) Delete(token string) error { return s.DeleteCtx(context.Background(), token) }
