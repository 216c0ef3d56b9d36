// SPDX-License-Identifier: Apache-2.0

package shared

import (
	"context"
	"errors"
	"slices"

	"lateral/internal/base/valuecodec"
)

// A holder of the Lock applies its entries on its own host first. If that host then crashes or is
// partitioned, the entries arrive only when it returns, possibly long after newer changes. A
// reservation tells the in-sync replicas about such entries in advance, so that every newer change
// wins against them.

const (
	// reservationName is the name of the entry that holds the latest reservation.
	reservationName = "reservation"
	// reservedVersions is how many calls of Put a reservation covers.
	reservedVersions = 2000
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
