// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/valuecodec"
)

// The first byte of a request to the primary. These are wire numbers.
const (
	requestLock   = 1
	requestUnlock = 2
)

const (
	// lockTime is how long a lock lasts. It bounds how long a crashed or paused host can keep
	// others from changing settings.
	lockTime = 5 * time.Second
	// lockPoll bounds the random pause before asking again for a lock that another host holds.
	lockPoll = 10 * time.Millisecond
	// versionsPerLock is how many versions are skipped when an expired lock is granted again. It is
	// more than the old holder can use, because MaxBytes bounds its entries.
	versionsPerLock = 1 << 20
)

var (
	errConcurrentChange = errors.New("nothing was changed, because another host has changed the same setting in the meantime")
	errLockLost         = errors.New("this host was slow or the primary has moved, so a simultaneous change on another host may replace it")
)

// A Lock is the cluster-wide right to change settings. Its holder has received all changes made
// under earlier locks, unless one of those locks expired or was lost in a failover.
type Lock struct {
	store   *Store
	ticket  uint64
	version uint64 // version for the next entry; 0 if no primary granted the lock
	branch  string // the branch on which the lock was granted
	used    bool
	// isUnstored means that some entries took effect without being stored first.
	isUnstored bool
	proposes   bool // the cluster is not founded yet, so changes apply only on this host

	reservation *reservation // nil until Reserve
}

// Change calls edit under the Lock, stores the entries that it returns, and waits until the other
// hosts have confirmed them. No other change is made between the call of edit and the storing of
// its entries. The caller must not hold the command lock.
func (s *Store) Change(ctx context.Context, edit func() ([]Entry, error)) error {
	return s.WithLock(ctx, func(l *Lock) error {
		entries, err := edit()
		if err != nil {
			return err
		}
		return l.Put(ctx, entries...)
	})
}

// WithLock calls change under the Lock, and then waits until the other hosts have confirmed the
// entries that change has put. The caller must not hold the command lock.
func (s *Store) WithLock(ctx context.Context, change func(*Lock) error) error {
	return s.withLock(ctx, change, s.confirm)
}

// WithLockLikeKeys calls change under the Lock, and then waits as Replicate does, so that a faulty
// disk does not fail the change. The caller must not hold the command lock.
func (s *Store) WithLockLikeKeys(ctx context.Context, change func(*Lock) error) error {
	return s.withLock(ctx, change, s.confirmLikeKeys)
}

func (s *Store) withLock(ctx context.Context, change func(*Lock) error, confirm func(context.Context, *Lock) error) error {
	l, err := s.Lock(ctx)
	if err != nil {
		return err
	}
	err = change(l)
	doubt := l.Unlock(ctx)
	if err != nil {
		return err
	}
	if err := confirm(ctx, l); err != nil {
		return err
	}
	return doubt
}

// Lock waits until the primary grants the lock. The caller must call Unlock, and must not hold the
// command lock.
func (s *Store) Lock(ctx context.Context) (*Lock, error) {
	l := &Lock{store: s, ticket: rand.Uint64() | 1, proposes: s.config.Proposes != nil && s.config.Proposes()}
	if err := l.acquire(ctx); err != nil {
		return nil, nothingChanged(err)
	}
	l.branch = s.branch()
	// The holder must see the change of an earlier holder that has failed.
	if err := s.finishPrepared(ctx); err != nil {
		l.Unlock(ctx)
		return nil, nothingChanged(err)
	}
	return l, nil
}

// nothingChanged returns the error for a failed wait that precedes a change. The change has certainly
// not been made, even if a request to the primary got no answer, so the error must not be ErrInDoubt.
func nothingChanged(cause error) error {
	if errors.Is(cause, cache.ErrInDoubt) || errors.Is(cause, context.DeadlineExceeded) {
		cause = noAnswerError{}
	}
	if errors.Is(cause, ErrNotStored) {
		cause = fmt.Errorf("%w, because %w; see lateral status", cache.ErrDiskFault, cause)
	}
	return fmt.Errorf("nothing was changed: %w", cause)
}

// A noAnswerError counts as cache.ErrLoading, which tells clients that they may repeat the request.
type noAnswerError struct{}

func (noAnswerError) Error() string { return "no primary has answered in time" }
func (noAnswerError) Unwrap() error { return cache.ErrLoading }

func (l *Lock) acquire(ctx context.Context) error {
	s := l.store
	if s.config.Admit != nil && !l.proposes {
		if err := s.config.Admit(ctx); err != nil {
			return err
		}
	}
	// Exclude the other callers on this host first, and then poll the primary.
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

// ask sends a lock or unlock request to the primary and returns its answer. The second result is
// false if there is no primary that grants locks.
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

// Put assigns a version to the entries, waits until the hosts have stored them, and then applies them
// atomically. The other hosts apply them in the background. After ErrUnconfirmed the entries may still take
// effect, and after any other error they do not. The caller must not hold the command lock.
func (l *Lock) Put(ctx context.Context, entries ...Entry) error {
	// A prepared change goes to every host, so it must not contain secrets.
	prepares := !l.proposes && !slices.ContainsFunc(entries, l.store.hasSecret)
	if !prepares {
		if err := l.TestDisks(ctx); err != nil {
			return err
		}
	}
	prepared, err := l.put(entries, prepares)
	if err != nil || prepared.Value == "" {
		return err
	}
	return l.store.commit(ctx, prepared, l.branch)
}

// PutAtOnce assigns a version to the entries and applies them atomically, without waiting until they are
// stored. A crash may undo them, so no client may depend on them before Store.Replicate has returned.
func (l *Lock) PutAtOnce(entries ...Entry) error {
	_, err := l.put(entries, false)
	return err
}

func (l *Lock) put(entries []Entry, prepares bool) (prepared Entry, err error) {
	if len(entries) == 0 {
		return Entry{}, nil
	}
	if prepared, err = l.store.put(l, entries, prepares); err != nil {
		return Entry{}, err
	}
	l.used, l.isUnstored = true, l.isUnstored || !prepares
	l.reservation.noteWritten(entries)
	if l.version != 0 {
		l.version += 2 // the end of a prepared change takes the version in between
	}
	return prepared, nil
}

// Unlock releases the lock. It returns an error if entries were put and the lock may have been lost
// before this call.
func (l *Lock) Unlock(ctx context.Context) error {
	defer func() { <-l.store.locked }()
	if l.version == 0 {
		return nil
	}
	l.endReservation()
	held, _, err := l.ask(ctx, requestUnlock)
	if err == nil && held == 0 {
		err = errLockLost
	}
	if err != nil && l.used {
		return fmt.Errorf("the change is in effect on this host, but the primary has not confirmed it: %w", err)
	}
	return nil
}

// A lockGrant is the primary's record of the lock.
type lockGrant struct {
	ticket  uint64 // the holder's ticket; 0 if the lock is free
	version uint64
	ends    time.Time
}

// Serve answers, on the primary, a request sent through Config.Ask. It does not block.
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
	// The lock has expired. Its holder may still write entries, so skip enough versions that the
	// new holder's entries win over those.
	case time.Now().After(g.ends):
		answer = s.grantLocked(ticket, g.version+versionsPerLock)
	}
	return binary.AppendUvarint(nil, answer)
}

func (s *Store) grantLocked(ticket, leastVersion uint64) (version uint64) {
	version = max(s.nextVersion(), leastVersion, s.granted.version)
	s.granted = lockGrant{ticket, version, time.Now().Add(lockTime)}
	return version
}

// A holder of the Lock prepares its entries on its own host first. If that host then crashes or is
// partitioned, the entries arrive only when it returns, possibly long after newer changes. A
// reservation tells the in-sync replicas about such entries in advance, so that every newer change
// wins against them.

const (
	// reservationName is the name of the entry that holds the latest reservation.
	reservationName = "reservation"
	// reservedVersions is how many versions a reservation covers. A call of Put uses two.
	reservedVersions = 4000
)

// ErrReservationLost is returned by Reserve if another host has taken the lock in the meantime. The
// caller may try again under a new lock.
var ErrReservationLost = errors.New("nothing was changed, because this host was slow or the primary has moved")

// A reservation is the lock holder's record of what it has announced.
type reservation struct {
	version uint64
	// announces is true if the holder has added names to the unsettled ones.
	announces bool
	// inherited lists the names that earlier holders have left unsettled, and that this holder has
	// not written.
	inherited []string
}

// Reserve tells all in-sync replicas which versions the holder's entries will have. Any later
// primary then grants higher versions, whatever its clock says.
//
// The given names stay unsettled until Unlock. They need to be given only for settings whose writers
// skip an entry that has the wanted value already; see Store.Unsettled.
func (l *Lock) Reserve(ctx context.Context, names ...string) error {
	s := l.store
	if l.version == 0 || s.config.Admit == nil {
		return nil
	}
	r := &reservation{version: min(l.version+reservedVersions, maxVersion), announces: len(names) > 0}
	s.mu.Lock()
	r.inherited = s.Unsettled()
	s.mergeLocked(reservationChange(r.version, slices.Concat(r.inherited, names)))
	s.mu.Unlock()
	l.reservation = r
	if err := s.AwaitCurrent(ctx); err != nil {
		return err
	}
	// The names must survive a restart of all hosts, because the entries might do so on just one of
	// them. This also refuses a change in time if no disk would store it.
	if r.announces {
		if err := s.Replicate(ctx); err != nil {
			return nothingChanged(err)
		}
	}
	// A later holder's reservation has replaced this one, and may lack its names.
	if r.announces && (*s.entries.Load())[reservationName].Version != r.version {
		return ErrReservationLost
	}
	return nil
}

// Unsettled returns the names of the settings that a holder of the Lock is changing, or was changing
// when it disappeared. Such a setting may have a newer entry on a host that is down. A change must
// therefore write it even if it appears to have the wanted value.
func (s *Store) Unsettled() (names []string) {
	for in := (valuecodec.Reader{Rest: (*s.entries.Load())[reservationName].Value}); in.Rest != ""; {
		name := in.Text()
		if in.Bad != "" {
			break
		}
		names = append(names, name)
	}
	return names
}

// Unsettled returns the names of the settings that earlier holders have left unsettled.
func (l *Lock) Unsettled() []string {
	if l.reservation == nil {
		return l.store.Unsettled()
	}
	return slices.Clone(l.reservation.inherited)
}

// noteWritten records that entries have been put. r may be nil.
func (r *reservation) noteWritten(entries []Entry) {
	if r == nil {
		return
	}
	r.inherited = slices.DeleteFunc(r.inherited, func(name string) bool {
		return slices.ContainsFunc(entries, func(e Entry) bool { return e.Name == name })
	})
}

// endReservation settles the names that the holder has announced or written. Entries are sent in
// order, so a host that learns of this has the holder's entries too.
func (l *Lock) endReservation() {
	if r := l.reservation; r != nil && r.announces {
		l.store.Merge(reservationChange(min(r.version+1, maxVersion), r.inherited))
	}
}

func reservationChange(version uint64, unsettled []string) Change {
	var value []byte
	for _, name := range slices.Compact(slices.Sorted(slices.Values(unsettled))) {
		value = valuecodec.AppendText(value, name)
	}
	return Change{Entries: []Entry{{Name: reservationName, Value: string(value), Unset: true, Version: version}}}
}
