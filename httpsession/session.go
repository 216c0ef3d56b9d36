// SPDX-License-Identifier: Apache-2.0

package httpsession

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strconv"
	"sync"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
)

// startTimeField is the name of the field that holds the session's start time, in milliseconds
// since 1970. It cannot collide with the application's fields, whose names must not be empty.
const startTimeField = ""

// A Session is the session of one request. Its methods may be called concurrently until the
// handler returns.
type Session struct {
	s *Sessions

	mu       sync.Mutex // guards the fields below
	cookieID string     // the ID in the request's cookie
	id       string     // "" if the session has no ID yet
	token    string     // a cache.Token for the session's last known write
	values   map[string]string
	since    int64 // the session's start time in ms since 1970; 0 if there is no session

	writes    map[string]*string // changes by the request; nil removes a field
	old       string             // the ID to invalidate after Renew or End
	ended     bool
	committed bool // the response has begun, so the session can no longer change
}

// load reads the session with the given ID. If it does not exist or has expired, load returns an
// empty session.
func (s *Sessions) load(ctx context.Context, id, token string) (*Session, error) {
	ses := &Session{s: s, cookieID: id, values: map[string]string{}, writes: map[string]*string{}}
	if id == "" {
		return ses, nil
	}
	rep, err := s.node.Do(lateral.WithToken(ctx, token), cache.Command{Op: cache.Get, Region: s.store.Name(), Key: keyOf(id)})
	if err != nil {
		return nil, err
	}
	if !rep.Found || rep.Element.Value.Form != cache.FormHash {
		return ses, nil
	}
	h, err := fields.Decode(rep.Element.Value.Bytes, rep.Element.Stamp)
	if err != nil {
		return nil, fmt.Errorf("httpsession: region %s: %w", s.store.Name(), err)
	}
	if since := beganAt(&h); since != 0 && s.store.Now() < since+s.c.Life.Milliseconds() {
		ses.id, ses.token, ses.since, ses.values = id, token, since, maps.Collect(h.All())
		delete(ses.values, startTimeField)
	}
	return ses, nil
}

// beganAt returns the session's start time, or 0 if that field is missing. A hash without it is not
// a session: it can be left over from a write that raced with the end of the session on another
// node.
func beganAt(h *fields.Hash) int64 {
	text, _ := h.Get(startTimeField)
	ms, _ := strconv.ParseInt(text, 10, 64)
	return ms
}

// Get returns a value of the session.
func (ses *Session) Get(name string) (value string, ok bool) {
	ses.mu.Lock()
	defer ses.mu.Unlock()
	value, ok = ses.values[name]
	return value, ok
}

// All returns an iterator over the session's names and values, in no particular order.
func (ses *Session) All() iter.Seq2[string, string] {
	ses.mu.Lock()
	defer ses.mu.Unlock()
	return maps.All(maps.Clone(ses.values))
}

// Exists reports whether the browser has a session, or will have one.
func (ses *Session) Exists() bool {
	ses.mu.Lock()
	defer ses.mu.Unlock()
	return !ses.ended && (ses.id != "" || len(ses.writes) > 0)
}

// Set sets a value, which is stored when the response begins. Setting the first value creates the
// session. Once the response has begun, Set returns ErrLate. The name must not be empty.
func (ses *Session) Set(name, value string) error { return ses.write(name, &value) }

// Remove removes a value.
func (ses *Session) Remove(name string) error { return ses.write(name, nil) }

func (ses *Session) write(name string, value *string) error {
	ses.mu.Lock()
	defer ses.mu.Unlock()
	switch {
	case name == startTimeField:
		return errors.New("httpsession: a value without a name")
	case ses.committed:
		return ErrLate
	case value == nil && ses.id == "" && ses.writes[name] == nil:
		return nil // there is nothing to remove
	}
	if ses.writes[name] = value; value == nil {
		delete(ses.values, name)
	} else {
		ses.values[name] = *value
	}
	ses.ended = false
	return nil
}

// Renew gives the session a new ID, invalidates the old ID on all nodes, and restarts the session's
// Config.Life. Call it whenever the user's privileges change, so that an ID that an attacker has
// planted or seen becomes useless.
func (ses *Session) Renew() error {
	ses.mu.Lock()
	defer ses.mu.Unlock()
	if ses.committed {
		return ErrLate
	}
	if ses.id != "" {
		ses.old, ses.id, ses.token, ses.since = ses.id, "", "", 0
	}
	// All fields must be written again under the new ID.
	for name, value := range ses.values {
		ses.writes[name] = &value
	}
	return nil
}

// End deletes the session on all nodes, and deletes the cookie.
func (ses *Session) End() error {
	ses.mu.Lock()
	defer ses.mu.Unlock()
	if ses.committed {
		return ErrLate
	}
	// Remove the cookie's ID even if no session was found, because an earlier removal may not have
	// been acknowledged.
	ses.old = cmp.Or(ses.id, ses.old, ses.cookieID)
	ses.id, ses.token, ses.since, ses.ended = "", "", 0, true
	clear(ses.values)
	clear(ses.writes)
	return nil
}

// commit stores the session's changes. Only the first call has an effect. changed means that the
// cookie must be updated.
func (ses *Session) commit(ctx context.Context) (changed bool, err error) {
	ses.mu.Lock()
	defer ses.mu.Unlock()
	if ses.committed {
		return false, nil
	}
	ses.committed = true
	// Remove the old ID first, because two valid IDs would be worse than none.
	if ses.old != "" {
		if _, err := ses.s.do(ctx, cache.Command{Op: cache.Remove, Key: keyOf(ses.old)}); err != nil {
			return false, err
		}
	}
	if len(ses.writes) == 0 {
		return ses.ended || ses.old != "", nil
	}
	now := ses.s.store.Now()
	if ses.id == "" {
		ses.id, ses.since = newID(), now
	}
	token, err := ses.put(ctx, now)
	// The session was ended elsewhere during this request, and must stay ended.
	if err == nil && token == "" {
		ses.id = ""
	}
	ses.token = token
	return true, err
}

// current returns the version of a session on which a write is based. In an ordered region, local
// memory may be behind, so it runs a full Get command.
func (s *Sessions) current(ctx context.Context, key string) (cache.Element, bool, error) {
	if s.region.Mode().String() != "ordered" {
		e, found := s.store.Get(s.store.Now(), key)
		return e, found, nil
	}
	rep, err := s.node.Do(ctx, cache.Command{Op: cache.Get, Region: s.store.Name(), Key: key})
	return rep.Element, rep.Found, err
}

// put applies the request's changes to the stored session, and returns a token for the write. The
// token is "" if the session no longer exists.
func (ses *Session) put(ctx context.Context, now int64) (token string, err error) {
	key, fresh := keyOf(ses.id), ses.since == now
	// Read, modify and write conditionally. Retry if another request changed the session in
	// between.
	for range maxTries {
		e, found, err := ses.s.current(ctx, key)
		if err != nil {
			return "", err
		}
		var h fields.Hash
		cmd := cache.Command{Op: cache.Put, Key: key, Attr: ses.s.attributesFor(ses.since, now), Seen: &cache.Stamp{}}
		if found {
			if h, err = fields.Decode(e.Value.Bytes, e.Stamp); err != nil {
				return "", err
			}
			cmd.Seen = &e.Stamp
		} else if !fresh {
			return "", nil
		}
		if fresh {
			h.Set(startTimeField, strconv.FormatInt(now, 10))
		}
		for name, value := range ses.writes {
			if value == nil {
				h.Remove(name, true)
			} else if _, err := h.Set(name, *value); err != nil {
				return "", err
			}
		}
		cmd.Value = h.Value()
		rep, err := ses.s.do(ctx, cmd)
		if err != nil || !rep.Conflict {
			return cache.Token{Stamp: rep.Stamp}.String(), err
		}
	}
	return "", ErrBusy
}

// do runs a write, and waits for the acknowledgements that the region's settings require.
func (s *Sessions) do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	began := s.store.Now()
	c.Region, c.Acks = s.store.Name(), cache.NoAcks // after a conflict there is nothing to wait for
	rep, err := s.node.Do(ctx, c)
	if err == nil && !rep.Conflict && s.region.Awaits() {
		err = s.region.AwaitSince(ctx, began)
	}
	return rep, err
}

// attributesFor returns the TTLs to store with a session, given its start time and the current time
// in ms since 1970.
func (s *Sessions) attributesFor(since, now int64) *cache.Attributes {
	a := *s.region.Attributes()
	a.Eternal, a.MaxIdle = false, s.c.Idle
	a.MaxLife = max(s.c.Life-time.Duration(now-since)*time.Millisecond, time.Millisecond)
	return &a
}
