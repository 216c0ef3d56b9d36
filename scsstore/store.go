// SPDX-License-Identifier: Apache-2.0

// Package scsstore keeps the sessions of github.com/alexedwards/scs/v2 in a region of a node. So
// programs that use that library share them between instances behind a load balancer, without a
// separate server:
//
//	store, err := scsstore.New(node, "Sessions")
//	manager := scs.New()
//	manager.Store = store
//
// It does not import scs: a Store has the methods of its Store and CtxStore, the latter since scs
// 2.5.
//
// In a replicated region with Acks=K, an acknowledged session survives the loss of any K nodes, and
// is found on every node. Use Acks=all: the next request then finds its newest state on whatever
// node it arrives. With fewer, a node that has not acknowledged a change may serve the previous
// state until the change arrives.
//
// With an IdleTimeout scs stores a session at the end of each request, also of one that has only
// read. Such a commit extends the session's lifetime and writes nothing: it undoes no change by
// another request, and no log-out. A session that was ended elsewhere during a request stays ended.
//
// scs loads and stores sessions as a whole. If two concurrent requests change one session, here or
// on two nodes, the one that stores later wins on every node, and the other's change is lost, even a
// log-out that has not arrived yet. That is so with every store of that library; package
// httpsession merges changes.
//
// Tokens are not in the region: its keys are their hashes, so nobody who lists keys can take over a
// session. Therefore there is no method All, and scs's Iterate does not work.
package scsstore

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"time"

	"lateral"
	"lateral/cache"
)

// A Store keeps sessions. Its methods may be called concurrently.
//
// Errors wrap those of package cache: ErrNotReplicated (fewer peers than Acks have
// acknowledged within AckTimeout; the session is stored here, and being sent), ErrStopping,
// ErrClosed, ErrTooLarge (more than cache.MaxValue, 64 MiB). scs passes them to its ErrorFunc.
type Store struct {
	node  *lateral.Node
	store *lateral.Store
	reads *readTracker // a pointer keeps Store comparable
}

// New returns sessions in a region of a node. It writes nothing.
func New(n *lateral.Node, region string) (*Store, error) {
	if region == "" {
		return nil, errors.New("scsstore: no region is named; name one, as in New(node, \"SessionCache\")")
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

// FindCtx returns the data of a session; a miss asks the peers, if the region's settings allow
// it.
func (s *Store) FindCtx(ctx context.Context, token string) (data []byte, found bool, err error) {
	rep, err := s.node.Do(ctx, cache.Command{Op: cache.Get, Region: s.store.Name(), Key: keyOf(token)})
	if err != nil || !rep.Found {
		return nil, false, err
	}
	s.reads.note(ctx, token, rep.Element.Value.Bytes)
	return []byte(rep.Element.Value.Bytes), true, nil
}

// CommitCtx stores a session until a given time, and returns when as many peers have it as the
// region's Acks say. If the data is what FindCtx returned in the same request it is not stored
// again, and only its lifetime is extended. scs handles idle times itself, so the region's own
// do not apply.
func (s *Store) CommitCtx(ctx context.Context, token string, data []byte, expiry time.Time) error {
	life := expiry.Sub(time.UnixMilli(s.store.Now()))
	if life <= 0 {
		return s.DeleteCtx(ctx, token)
	}
	attr := *s.store.Attributes()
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

// extendTTL changes when a session expires, unless it has ended. It does not wait for peers: the
// request has only read.
func (s *Store) extendTTL(ctx context.Context, key string, attr *cache.Attributes) error {
	e, found, err := s.current(ctx, key)
	if err != nil || !found {
		return err
	}
	c := cache.Command{Op: cache.Expire, Region: s.store.Name(), Key: key, Attr: attr, Acks: cache.NoAcks}
	if _, here := s.store.Get(s.store.Now(), key); !here && s.store.Asks() { // memory has no room for it
		c.SeenAttr, c.Value, c.Stamp, c.Accessed = e.Attr, e.Value, e.Stamp, e.Accessed
	}
	_, err = s.node.Do(ctx, c)
	return err
}

// DeleteCtx ends a session, even if there is none here, and returns when as many peers have
// removed it as the region's Acks say.
func (s *Store) DeleteCtx(ctx context.Context, token string) error {
	s.reads.forget(readKey{ctx.Done(), token})
	_, err := s.node.Do(ctx, cache.Command{Op: cache.Remove, Region: s.store.Name(), Key: keyOf(token)})
	return err
}

// Find is FindCtx without a context.
func (s *Store) Find(token string) (data []byte, found bool, err error) {
	return s.FindCtx(context.Background(), token)
}

// Commit is CommitCtx without a context.
func (s *Store) Commit(token string, data []byte, expiry time.Time) error {
	return s.CommitCtx(context.Background(), token, data, expiry)
}

// Delete is DeleteCtx without a context.
func (s *Store) Delete(token string) error { return s.DeleteCtx(context.Background(), token) }
