// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"fmt"
	"math"
	"slices"
)

// A Backing is a remote tier that has all keys of a region. So it lists them, and its failure is no miss.
type Backing interface {
	// Scan returns about n keys, and a cursor of 45 bits, which is 0 at the end.
	Scan(ctx context.Context, cursor uint64, n int) (keys []string, next uint64, err error)
}

// Backed reports whether memory has only a part of the keys, and a remote tier all.
func (r *Region) Backed() bool { return r.backing != nil }

// failRead makes the current command fail, and keeps it from writing.
func failRead(s *Session, r *Region, err error) {
	if err != nil && r.Backed() && !s.committing {
		s.unread = fmt.Errorf("cannot read from the remote tier: %w", err)
		s.Transaction().Refuse(s.unread)
	}
}

// TakeReadError follows a command, and returns what replaces its reply.
func TakeReadError(s *Session) (err error) {
	if s.unread != nil {
		err, s.unread = s.unread, nil
	}
	return err
}

// stored is Store.Scan of all keys, wherever they are.
func (l lister) stored(r *Region, from uint64, n int) (names []string, next uint64) {
	if !r.Backed() {
		return r.Scan(from, n)
	}
	next = from >> positionZeros
	for more := true; more; more = n == math.MaxInt && next != 0 {
		page, cursor, err := r.backing.Scan(l.ctx, next, n)
		failRead(l.Session, r, err)
		names, next = append(names, page...), cursor
	}
	slices.Sort(names)
	return slices.Compact(names), next << positionZeros
}
