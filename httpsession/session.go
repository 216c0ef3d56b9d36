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
	"lateral/cache"
	"lateral/fields"
)

// startTimeField is the name of the field with the time at which a session began, ms since 1970. Fields
// of the program have no empty names.
const startTimeField = ""

// A Session is the session of one request. Its methods may be called concurrently until the
// handler returns.
type Session struct {
	s *Sessions

	mu       sync.Mutex // guards the fields below
	cookieID string     // the id in the browser's cookie
	id       string     // "" if there is none yet
	token    string     // of the last known write
	values   map[string]string
	since    int64 // when it began, 0 if there is none

	writes    map[string]*string // changes by the request; nil removes a field
	old       string             // the id before Renew
	ended     bool
	committed bool // the response has begun
}

// load reads the session with an id; if there is none the result is an empty one.
func (s *Sessions) load(ctx context.Context, id, token string) (*Session, error) {
	ses := &Session{s: s, cookieID: id, values: map[string]string{}, writes: map[string]*string{}}
	if id == "" {
		return ses, nil
	}
	rep, err := s.store.Do(lateral.WithToken(ctx, token), cache.Command{Op: cache.Get, Key: keyOf(id)})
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

// beganAt returns 0 if the field is missing: a field that was written while the session ended
// elsewhere may remain, and is not a session.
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

// All yields the values of the session, in no order.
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

// Set changes a value, which is written when the response begins. The first value creates a
// session. After the response has begun Set returns ErrLate. The name "" is reserved.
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

// Renew gives the session a new id and invalidates the old one everywhere. It must be called
// whenever the rights of the user change, so that an id that an attacker has planted or seen
// is useless. Its lifetime starts again.
func (ses *Session) Renew() error {
	ses.mu.Lock()
	defer ses.mu.Unlock()
	if ses.committed {
		return ErrLate
	}
	if ses.id != "" {
		ses.old, ses.id, ses.token, ses.since = ses.id, "", "", 0
	}
	for name, value := range ses.values { // under the new id all fields have to be written
		ses.writes[name] = &value
	}
	return nil
}

// End removes the session everywhere, with the cookie.
func (ses *Session) End() error {
	ses.mu.Lock()
	defer ses.mu.Unlock()
	if ses.committed {
		return ErrLate
	}
	// Also if there is no session: its removal may not have been acknowledged.
	ses.old = cmp.Or(ses.id, ses.old, ses.cookieID)
	ses.id, ses.token, ses.since, ses.ended = "", "", 0, true
	clear(ses.values)
	clear(ses.writes)
	return nil
}

// commit writes the changes, once. changed means that the browser must get a new id or token.
func (ses *Session) commit(ctx context.Context) (changed bool, err error) {
	ses.mu.Lock()
	defer ses.mu.Unlock()
	if ses.committed {
		return false, nil
	}
	ses.committed = true
	if ses.old != "" { // first: two valid ids would be worse than none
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
	if err == nil && token == "" { // it was ended elsewhere meanwhile, and stays so
		ses.id = ""
	}
	ses.token = token
	return true, err
}

// current returns the version of a session that a write builds on. The memory of an ordered region may be behind.
func (s *Sessions) current(ctx context.Context, key string) (cache.Element, bool, error) {
	if s.store.Mode() != "ordered" {
		e, found := s.store.Get(s.store.Now(), key)
		return e, found, nil
	}
	rep, err := s.store.Do(ctx, cache.Command{Op: cache.Get, Key: key})
	return rep.Element, rep.Found, err
}

// put merges the changes into the current session.
func (ses *Session) put(ctx context.Context, now int64) (token string, err error) {
	key, fresh := keyOf(ses.id), ses.since == now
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

// do carries out a write and waits for acknowledgements as the region's settings demand.
func (s *Sessions) do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	began := s.store.Now()
	rep, err := s.store.Do(ctx, c)
	if err == nil && !rep.Conflict && s.store.Acks() {
		err = s.store.AwaitSince(ctx, began)
	}
	return rep, err
}

// attributesFor returns the attributes for a session that began at a given time.
func (s *Sessions) attributesFor(since, now int64) *cache.Attributes {
	a := *s.store.Attributes()
	a.Eternal, a.MaxIdle = false, s.c.Idle
	a.MaxLife = max(s.c.Life-time.Duration(now-since)*time.Millisecond, time.Millisecond)
	return &a
}
