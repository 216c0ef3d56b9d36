// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"context"
	"slices"
	"testing"
)

// orderedStore returns a store that acts as its own primary. It calls admit in place of waiting for
// the replicas.
func orderedStore(admit func()) (s *Store) {
	s = New(Config{
		Admit: func(context.Context) error { admit(); return nil },
		Ask:   func(_ context.Context, request []byte) ([]byte, error) { return s.Serve(request), nil },
	})
	return s
}

// A name that a vanished holder has announced stays unsettled until a later holder writes it.
func TestNameStaysUnsettledUntilItIsWritten(t *testing.T) {
	s := orderedStore(func() {})
	s.Merge(reservationChange(5, []string{"a", "b"}))
	for _, step := range []struct {
		announced, written string
		want               []string
	}{{"c", "c", []string{"a", "b"}}, {"a", "", []string{"a", "b"}}, {"a", "a", []string{"b"}}, {"b", "b", nil}} {
		err := s.WithLock(t.Context(), func(l *Lock) error {
			if err := l.Reserve(t.Context(), step.announced); err != nil || step.written == "" {
				return err
			}
			return l.Put(t.Context(), Entry{Name: step.written})
		})
		if got := s.Unsettled(); err != nil || !slices.Equal(got, step.want) {
			t.Errorf("after announcing %q and writing %q: unsettled = %q, %v; want %q", step.announced, step.written, got, err, step.want)
		}
	}
}

func TestReplacedReservationIsLost(t *testing.T) {
	var s *Store
	overtakes := false
	s = orderedStore(func() {
		if overtakes {
			s.Merge(reservationChange(maxVersion-1, nil))
		}
	})
	err := s.WithLock(t.Context(), func(l *Lock) error {
		overtakes = true
		return l.Reserve(t.Context(), "a")
	})
	if err != ErrReservationLost {
		t.Errorf("Reserve = %v, want %v", err, ErrReservationLost)
	}
}

func FuzzReservation(f *testing.F) {
	f.Add(reservationChange(1, []string{"function/a", "function/b"}).Entries[0].Value)
	f.Fuzz(func(t *testing.T, value string) {
		names := New(Config{Entries: []Entry{{Name: reservationName, Value: value, Unset: true, Version: 1}}}).Unsettled()
		again := New(Config{Entries: reservationChange(1, names).Entries}).Unsettled()
		if want := slices.Compact(slices.Sorted(slices.Values(names))); !slices.Equal(again, want) {
			t.Errorf("names after a round trip = %q, want %q", again, want)
		}
	})
}
