// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"
)

// A Ring holds the valid secrets, the first one for sending, and what is derived from them.
// Its methods may be called concurrently.
type Ring struct {
	user User
	path string // "" if there is no file
	now  func() time.Time
	keys atomic.Pointer[derivedKeys]

	replays replayCache

	mu         sync.Mutex                         // guards the fields below
	stamp      fileVersion                        // of the file when it was read
	configured []Secret                           // of the file, or of NewRing
	override   func(configured []Secret) []Secret // may be nil
	links      map[*tlsLink]struct{}              // they are closed when their secret is removed
}

// derivedKeys are the secrets of a ring and what is derived from each, in the same order.
type derivedKeys struct {
	secrets     []Secret
	seals       []seal
	authorities []*authority
}

// A fileVersion identifies a version of a file.
type fileVersion struct {
	at   time.Time
	size int64
	mode os.FileMode // a file that was refused as too open is read again after a chmod
}

func fileVersionOf(path string) (s fileVersion) {
	if st, err := os.Stat(path); err == nil {
		s = fileVersion{st.ModTime(), st.Size(), st.Mode()}
	}
	return s
}

// NewRing returns a ring of secrets without a file; there must be at least one. now is the
// wall clock, nil time.Now.
func NewRing(now func() time.Time, list ...Secret) *Ring {
	if now == nil {
		now = time.Now
	}
	r := &Ring{now: now, links: map[*tlsLink]struct{}{}, configured: list}
	r.set(list)
	return r
}

// OpenRing reads a file of secrets.
func OpenRing(path string, now func() time.Time) (*Ring, error) { return Me().OpenRing(path, now) }

// OpenRing is OpenRing for the user.
func (u User) OpenRing(path string, now func() time.Time) (*Ring, error) {
	at := fileVersionOf(path)
	list, err := u.Read(path)
	if err != nil {
		return nil, err
	}
	r := NewRing(now, list...)
	r.user, r.path, r.stamp = u, path, at
	return r, nil
}

func (r *Ring) set(list []Secret) {
	k := &derivedKeys{secrets: list}
	old := r.keys.Load()
	for _, s := range list {
		k.seals = append(k.seals, newSeal(s))
		a := newAuthority(s)
		if old != nil { // certificates in use are kept
			if i := slices.Index(old.secrets, s); i >= 0 {
				a = old.authorities[i]
			}
		}
		k.authorities = append(k.authorities, a)
	}
	r.keys.Store(k)
}

// Fingerprints returns those of the secrets; the first one is used for sending.
func (r *Ring) Fingerprints() (out []string) {
	for _, s := range r.keys.Load().secrets {
		out = append(out, s.Fingerprint())
	}
	return out
}

// Reload reads the file again. After an error the old secrets stay valid. Links that were
// authenticated by a removed secret are closed, and both ends connect again.
func (r *Ring) Reload() (changed bool, err error) {
	if r.path == "" {
		return false, nil
	}
	at := fileVersionOf(r.path)
	list, err := r.user.Read(r.path)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stamp = at
	if err != nil {
		return false, err
	}
	r.configured = list
	return r.applyLocked(), nil
}

// Override makes the valid secrets the result of f, now and after each Reload. That must not be empty. Links are
// closed as by Reload.
func (r *Ring) Override(f func(configured []Secret) []Secret) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.override = f
	r.applyLocked()
}

func (r *Ring) applyLocked() (changed bool) {
	list := r.configured
	if r.override != nil {
		list = r.override(slices.Clone(list))
	}
	if slices.Equal(list, r.keys.Load().secrets) {
		return false
	}
	r.set(list)
	r.closeRevokedLinksLocked()
	return true
}

// Configured returns the secrets of the file, or of NewRing, before any Override.
func (r *Ring) Configured() []Secret {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.configured)
}

// Secrets returns the valid ones; the first is used for sending.
func (r *Ring) Secrets() []Secret { return slices.Clone(r.keys.Load().secrets) }

// pollInterval is how often files are checked for changes.
const pollInterval = 2 * time.Second

// Run reads the file again whenever it changes, until ctx ends.
func (r *Ring) Run(ctx context.Context, log *slog.Logger) error {
	sleep.Every(ctx, pollInterval, func() {
		r.mu.Lock()
		same := fileVersionOf(r.path) == r.stamp
		r.mu.Unlock()
		if same || r.path == "" {
			return
		}
		changed, err := r.Reload()
		switch {
		case err != nil:
			log.Error("cluster secrets not reloaded", "error", err)
		case changed:
			log.Info("cluster secrets reloaded", "fingerprints", r.Fingerprints())
		}
	})
	return nil
}
