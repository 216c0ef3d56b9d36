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

// A Ring holds the valid cluster secrets and the keys derived from them. The first secret is used
// for sending. Its methods are safe for concurrent use.
type Ring struct {
	user User
	path string // "" if there is no file
	now  func() time.Time
	keys atomic.Pointer[derivedKeys]

	replays replayCache

	mu         sync.Mutex                         // guards the fields below
	stamp      fileVersion                        // the file's version when it was last read
	configured []Secret                           // the secrets from the file or from NewRing
	override   func(configured []Secret) []Secret // may be nil
	links      map[*tlsLink]struct{}              // open links, each of which is closed when its secret is removed
}

// derivedKeys holds the secrets of a ring and the keys derived from each, in parallel slices.
type derivedKeys struct {
	secrets     []Secret
	seals       []seal
	authorities []*authority
}

// A fileVersion is compared to detect that a file has changed.
type fileVersion struct {
	at   time.Time
	size int64
	// mode is included so that a file that was rejected for its permissions is read again after a
	// chmod.
	mode os.FileMode
}

func fileVersionOf(path string) (s fileVersion) {
	if st, err := os.Stat(path); err == nil {
		s = fileVersion{st.ModTime(), st.Size(), st.Mode()}
	}
	return s
}

// NewRing returns a Ring for secrets that do not come from a file. There must be at least one
// secret. now is the wall clock; nil means time.Now.
func NewRing(now func() time.Time, list ...Secret) *Ring {
	if now == nil {
		now = time.Now
	}
	r := &Ring{now: now, links: map[*tlsLink]struct{}{}, configured: list}
	r.set(list)
	return r
}

// OpenRing returns a Ring with the secrets in a file. A nil now means time.Now.
func OpenRing(path string, now func() time.Time) (*Ring, error) { return Me().OpenRing(path, now) }

// OpenRing returns a Ring with the secrets in a file, whose permissions it checks for user u.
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
		// Reuse the authority of a secret that stays valid, so that its certificate stays the same.
		if old != nil {
			if i := slices.Index(old.secrets, s); i >= 0 {
				a = old.authorities[i]
			}
		}
		k.authorities = append(k.authorities, a)
	}
	r.keys.Store(k)
}

// Fingerprints returns the fingerprints of the valid secrets. The first secret is used for sending.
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

// Override sets a function that computes the valid secrets from the configured ones. It is applied
// immediately and after each Reload, and must return at least one secret. Links that were
// authenticated with a removed secret are closed.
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

// Configured returns the secrets from the file or from NewRing, without any Override applied.
func (r *Ring) Configured() []Secret {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.configured)
}

// Secrets returns the valid secrets. The first is used for sending.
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
