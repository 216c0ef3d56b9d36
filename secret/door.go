// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"cmp"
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

// Rights are the rights of a client of an API.
type Rights int

const (
	Nothing Rights = iota
	Reads          // read-only
	All
)

// ErrWord refuses a wrong password or token.
var ErrWord = errors.New("wrong password or token")

// ErrGuesses is wrapped while no password of a host is checked, until the minute is over.
var ErrGuesses = errors.New("too many wrong passwords from this address")

// A Door authenticates the clients of an API by the password or token in a private file. Its
// methods may be called concurrently.
type Door struct {
	all, reads string             // files; "": there is none
	fixed      *[sha256.Size]byte // the hash of a password for full access that is in no file
	now        func() time.Time
	passwords  atomic.Pointer[passwordHashes]
	guesses    netconn.Guesses
}

// passwordHashes has the hashes of the passwords, so that comparing does not reveal their length.
type passwordHashes struct {
	stamps           [2]fileVersion
	all, reads       [sha256.Size]byte
	hasAll, hasReads bool
}

// OpenDoor reads the password for full access and the one for read-only access from their
// files; one of the two may be "". now is nil for time.Now.
func OpenDoor(all, reads string, now func() time.Time) (*Door, error) {
	if now == nil {
		now = time.Now
	}
	d := &Door{all: all, reads: reads, now: now}
	return d, d.Reload()
}

// NewDoor is OpenDoor for a password for full access that is not in a file, given as its SHA-256.
func NewDoor(all [sha256.Size]byte, reads string, now func() time.Time) (*Door, error) {
	if now == nil {
		now = time.Now
	}
	d := &Door{fixed: &all, reads: reads, now: now}
	return d, d.Reload()
}

// Reload reads the files again. After an error the old passwords stay valid.
func (d *Door) Reload() error {
	w := &passwordHashes{stamps: d.stamps()}
	if d.fixed != nil {
		w.all, w.hasAll = *d.fixed, true
	}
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
		return errors.New(d.reads + " and " + cmp.Or(d.all, "the default user") + " have the same password: read-only clients would have full access")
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

// Enter checks a password that came from an address, in constant time. After too many different wrong
// ones from one host the right one is refused too, for a minute: otherwise each answer would
// be one more guess.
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

// whenChanged calls f whenever the result of look changes, until ctx ends.
func whenChanged[T comparable](ctx context.Context, seen T, look func() T, f func()) error {
	sleep.Every(ctx, pollInterval, func() {
		if now := look(); now != seen {
			seen = now
			f()
		}
	})
	return nil
}
