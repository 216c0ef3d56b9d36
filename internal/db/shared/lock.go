// SPDX-License-Identifier: Apache-2.0

package shared

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"lateral/internal/base/sleep"
)

// The first byte of a request to the primary. These are wire numbers.
const (
	requestLock   = 1
	requestUnlock = 2
)

const (
	// lockTime is how long a host that has died or is paused keeps the others from changing settings.
	lockTime = 5 * time.Second
	// lockPoll bounds the random pause between two requests for a lock that another host has.
	lockPoll = 10 * time.Millisecond
	// versionsPerLock is more than one holder can use, since MaxBytes bounds its entries.
	versionsPerLock = 1 << 20
)

var (
	errConcurrentChange = errors.New("nothing was changed, because another host has changed the same setting meanwhile")
	errLockLost         = errors.New("this host was slow or the primary has moved, so a simultaneous change on another host may replace it")
)

// A Lock is the right to change settings. Its holder has all changes that were made under earlier locks.
type Lock struct {
	store    *Store
	ticket   uint64
	version  uint64 // of the next entry; 0 if no primary has granted the lock
	used     bool
	proposes bool // see Config.Proposes
}

// Change stores the entries that edit returns, and waits until all current hosts have them. No other change is made
// between the call of edit and its effect. The caller must not hold the gate of commands.
func (s *Store) Change(ctx context.Context, edit func() ([]Entry, error)) error {
	return s.WithLock(ctx, func(l *Lock) error {
		entries, err := edit()
		if err != nil {
			return err
		}
		return l.Put(entries...)
	})
}

// WithLock is Change for a caller that calls Put itself.
func (s *Store) WithLock(ctx context.Context, change func(*Lock) error) error {
	l, err := s.Lock(ctx)
	if err != nil {
		return err
	}
	err = change(l)
	doubt := l.Unlock(ctx)
	if err != nil {
		return err
	}
	if err := s.confirm(ctx, l); err != nil {
		return err
	}
	return doubt
}

// Lock waits for the primary's lock. Unlock must follow. The caller must not hold the gate of commands.
func (s *Store) Lock(ctx context.Context) (*Lock, error) {
	l := &Lock{store: s, ticket: rand.Uint64() | 1, proposes: s.config.Proposes != nil && s.config.Proposes()}
	if err := l.acquire(ctx); err != nil {
		return nil, fmt.Errorf("nothing was changed: %w", err)
	}
	return l, nil
}

func (l *Lock) acquire(ctx context.Context) error {
	s := l.store
	if s.config.Admit != nil && !l.proposes {
		if err := s.config.Admit(ctx); err != nil {
			return err
		}
	}
	select {
	case s.locked <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for {
		version, ordered, err := l.ask(ctx, requestLock)
		if err != nil {
			<-s.locked
			return err
		}
		if version != 0 || !ordered {
			l.version = version
			return nil
		}
		sleep.For(ctx, rand.N(lockPoll))
	}
}

// ask returns the number with which the primary answers. ordered is false if no primary grants locks.
func (l *Lock) ask(ctx context.Context, request byte) (answer uint64, ordered bool, err error) {
	if l.store.config.Ask == nil || l.proposes {
		return 0, false, nil
	}
	if ctx.Err() != nil {
		return 0, false, context.Cause(ctx)
	}
	reply, err := l.store.config.Ask(ctx, binary.BigEndian.AppendUint64([]byte{request}, l.ticket))
	answer, _ = binary.Uvarint(reply)
	return min(answer, maxVersion), len(reply) > 0, err
}

// Put applies entries together, and chooses their versions. It does not wait: the file and the other hosts follow
// in the background.
func (l *Lock) Put(entries ...Entry) error {
	if len(entries) == 0 {
		return nil
	}
	if err := l.store.put(l, entries); err != nil {
		return err
	}
	l.used = true
	if l.version != 0 {
		l.version += uint64(len(entries))
	}
	return nil
}

// Unlock fails if entries were put and the lock may not have lasted until now.
func (l *Lock) Unlock(ctx context.Context) error {
	defer func() { <-l.store.locked }()
	if l.version == 0 {
		return nil
	}
	held, _, err := l.ask(ctx, requestUnlock)
	if err == nil && held == 0 {
		err = errLockLost
	}
	if err != nil && l.used {
		return fmt.Errorf("the change is in force on this host, but the primary has not confirmed it: %w", err)
	}
	return nil
}

// A lockGrant is the lock as the primary sees it.
type lockGrant struct {
	ticket  uint64 // 0: the lock is free
	version uint64
	ends    time.Time
}

// Serve answers a request of Config.Ask on the primary. It does not wait.
func (s *Store) Serve(request []byte) (reply []byte) {
	if len(request) != 1+8 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	g, ticket := &s.granted, binary.BigEndian.Uint64(request[1:])
	var answer uint64
	switch {
	case request[0] == requestUnlock && g.ticket == ticket:
		g.ticket, answer = 0, 1
	case request[0] != requestLock:
	case g.ticket == 0, g.ticket == ticket:
		answer = s.grantLocked(ticket, 0)
	case time.Now().After(g.ends): // the former holder may still put entries, which must lose
		answer = s.grantLocked(ticket, g.version+versionsPerLock)
	}
	return binary.AppendUvarint(nil, answer)
}

func (s *Store) grantLocked(ticket, leastVersion uint64) (version uint64) {
	version = max(s.nextVersion(), leastVersion, s.granted.version)
	s.granted = lockGrant{ticket, version, time.Now().Add(lockTime)}
	return version
}
