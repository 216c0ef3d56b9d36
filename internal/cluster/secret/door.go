// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/netconn"
)

// Rights is the level of access that an API client has.
type Rights int

const (
	Nothing Rights = iota
	Reads          // read-only
	All
)

// ErrWord means that a password or token is wrong.
var ErrWord = errors.New("wrong password or token")

// ErrGuesses means that an address has sent too many wrong passwords. All its attempts are rejected
// until the minute is over.
var ErrGuesses = errors.New("too many wrong passwords from this address")

// A Door authenticates API clients by a password or token, which it reads from a private file.
// There can be one password for full access and one for read-only access. Its methods are safe for
// concurrent use.
type Door struct {
	all, reads string // paths of the password files; "" if not configured
	now        func() time.Time
	passwords  atomic.Pointer[passwordHashes]
	guesses    netconn.PasswordGuesses
}

// passwordHashes holds the hashes of the current passwords. Comparing hashes does not reveal the
// length of a password.
type passwordHashes struct {
	stamps           [2]fileVersion
	all, reads       [sha256.Size]byte
	hasAll, hasReads bool
}

// OpenDoor returns a Door that reads its passwords from files. The first argument is the path of
// the file with the full-access password, and the second that of the read-only password. One of the
// two may be "". A nil now means time.Now.
func OpenDoor(all, reads string, now func() time.Time) (*Door, error) {
	if now == nil {
		now = time.Now
	}
	d := &Door{all: all, reads: reads, now: now}
	return d, d.Reload()
}

// Reload reads the files again. After an error the old passwords stay valid.
func (d *Door) Reload() error {
	w := &passwordHashes{stamps: d.stamps()}
	for _, f := range []struct {
		path string
		sum  *[sha256.Size]byte
		any  *bool
	}{{d.all, &w.all, &w.hasAll}, {d.reads, &w.reads, &w.hasReads}} {
		if f.path == "" {
			continue
		}
		word, err := ReadPassword(f.path)
		if err != nil {
			return err
		}
		*f.sum, *f.any = sha256.Sum256([]byte(word)), true
	}
	if w.hasAll && w.hasReads && w.all == w.reads {
		return errors.New(d.reads + " and " + d.all + " have the same password: read-only clients would have full access")
	}
	d.passwords.Store(w)
	return nil
}

func (d *Door) stamps() [2]fileVersion {
	return [2]fileVersion{fileVersionOf(d.all), fileVersionOf(d.reads)}
}

// Run reads the files again whenever one changes, until ctx ends. Authenticated clients stay
// connected.
func (d *Door) Run(ctx context.Context, log *slog.Logger) error {
	return whenChanged(ctx, d.passwords.Load().stamps, d.stamps, func() {
		if err := d.Reload(); err != nil {
			log.Error("passwords not reloaded", "error", err)
		} else {
			log.Info("passwords reloaded", "file", d.all, "read_file", d.reads)
		}
	})
}

// Enter checks a password from the address addr in constant time, and returns the client's rights.
// After too many different wrong passwords from one host, even the correct one is rejected for a
// minute. Otherwise an attacker could keep guessing, since each answer would still reveal whether
// the guess was right.
func (d *Door) Enter(addr, word string) (Rights, error) {
	w, sum := d.passwords.Load(), sha256.Sum256([]byte(word))
	all := subtle.ConstantTimeCompare(sum[:], w.all[:]) == 1 && w.hasAll
	reads := subtle.ConstantTimeCompare(sum[:], w.reads[:]) == 1 && w.hasReads
	answered := d.guesses.Try(addr, sum, all || reads, d.now())
	switch {
	case !answered:
		return Nothing, ErrGuesses
	case all:
		return All, nil
	case reads:
		return Reads, nil
	}
	return Nothing, ErrWord
}

// whenChanged calls the function look periodically until ctx is done, and calls f each time the
// result changes. seen is the initial result.
func whenChanged[T comparable](ctx context.Context, seen T, look func() T, f func()) error {
	sleep.Every(ctx, pollInterval, func() {
		if now := look(); now != seen {
			seen = now
			f()
		}
	})
	return nil
}
