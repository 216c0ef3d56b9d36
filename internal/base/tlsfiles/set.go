// SPDX-License-Identifier: Apache-2.0

// Package tlsfiles loads, validates, watches and reports a set of TLS files: a certificate with its
// key, and the authorities that verify the other side. The ports for clients, the HTTP API, the links
// between peers and the remote tiers all use it, so they accept the same forms and fail alike.
//
// The files of a set are replaced together or not at all. Files that cannot be loaded leave the
// previous ones in use, and appear in the set's status, because they would break the next start.
//
//   - set.go holds the files in use, and reloads them.
//   - read.go reads the files, and pem.go decodes them.
//   - material.go matches the key, builds the chain, and lists what expires.
//   - defects.go finds certificates that clients will refuse.
//   - bundle.go finds the authorities that matter in a large bundle.
//   - dial.go connects to servers, and follows the expiry of their certificates.
//   - registry.go collects the status of a node's sets.
package tlsfiles

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"io/fs"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

// pollInterval is how often the files are read.
const pollInterval = time.Second

// Config names the files of a set. Each is optional, but Cert and Key go together, and may be the same file.
type Config struct {
	Use           string // cache.TLSForClients or one of the constants next to it
	Cert, Key     string
	CAFile, CADir string
	CAText        string // PEM certificates that are stored in a setting; they replace CAFile
	// Verifies is true if the authorities verify the other side. Otherwise they only complete the chain
	// of Cert.
	Verifies bool

	// CheckKey and CheckCA refuse a key file or a CAFile for its owner or mode. Validate refuses
	// material that is unfit for the set's use. Each may be nil.
	CheckKey, CheckCA func(path string, info fs.FileInfo) error
	Validate          func(*Material) error
	Now               func() time.Time // the wall clock; nil means time.Now

	publicRoots *x509.CertPool // nil means the system's; tests set it
}

// A Set holds the material that was last loaded from its files. It is safe for concurrent use.
type Set struct {
	config    Config
	current   atomic.Pointer[Material]
	loadError atomic.Pointer[string] // see cache.TLSStatus.LoadError; never nil after Open
	// usedAuthorities has the public keys of the authorities that NoteClient has found.
	usedAuthorities sync.Map

	mu    sync.Mutex // held during a load
	seen  contents   // what the last load has read
	inUse contents   // the source of current
}

// Open loads the files. It accepts material with a flaw, such as an expired certificate, because a host
// that refused to start would also take its data and its other ports away. Status reports the flaw.
func Open(c Config) (*Set, error) {
	if c.Now == nil {
		c.Now = time.Now
	}
	s := &Set{config: c}
	if err := s.Reload(); s.Current() == nil {
		return nil, err
	}
	return s, nil
}

// Config returns the configuration of the set.
func (s *Set) Config() Config { return s.config }

// Current returns the material in use.
func (s *Set) Current() *Material { return s.current.Load() }

// Reload loads the files again, and returns what is wrong with them. Existing connections are not
// affected.
func (s *Set) Reload() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.loadLocked(s.config.read())
}

// loadLocked puts the contents into use, unless they are worse than the material in use.
func (s *Set) loadLocked(read contents) error {
	s.seen = read
	m, err := s.config.parse(read)
	if err != nil {
		s.loadError.Store(new(err.Error()))
		return err
	}
	now, current := s.config.Now(), s.Current()
	flaw := m.flaw(now)
	if current != nil && current.flaw(now) == nil {
		if err := cmp.Or(flaw, m.lostIntermediate(current)); err != nil {
			s.loadError.Store(new(err.Error()))
			return err
		}
	}
	// Keep equal material, since users of the set derive state from it, such as the keys of session tickets.
	if current == nil || !reflect.DeepEqual(read, s.inUse) {
		s.inUse = read
		s.current.Store(m)
	}
	// An expired certificate is no load error, because the status already has its dates.
	s.loadError.Store(new(textOf(m.authorityError)))
	return flaw
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// Run reloads the files whenever they change, until ctx is done.
func (s *Set) Run(ctx context.Context, log *slog.Logger) {
	log = log.With("use", s.config.Use)
	sleep.Every(ctx, pollInterval, func() { s.poll(log) })
}

// poll compares the contents of the files rather than their times, so it also notices a new owner, a
// directory that was closed, and a copy that has kept its modification time.
func (s *Set) poll(log *slog.Logger) {
	s.mu.Lock()
	defer s.mu.Unlock()
	read, hadFailed := s.config.read(), *s.loadError.Load() != ""
	changed := !reflect.DeepEqual(read, s.seen)
	// Try refused files again even if they are unchanged, because a certificate may have become valid.
	if !changed && !hadFailed {
		return
	}
	switch err := s.loadLocked(read); {
	case err == nil && s.Current().Certificate != nil:
		log.Info("certificate reloaded", "file", s.config.Cert, "until", s.Current().Certificate.Leaf.NotAfter)
	case err == nil:
		log.Info("certificate reloaded", "file", cmp.Or(s.config.CAFile, s.config.CADir))
	case changed:
		log.Error("certificate not reloaded", "error", err)
	}
}

// Status reports the certificates in use, and what is wrong with the files. It does no I/O.
func (s *Set) Status() cache.TLSStatus {
	m := s.Current()
	st := cache.TLSStatus{Use: s.config.Use, Certificates: m.expiries, LoadError: *s.loadError.Load(), Defect: textOf(m.defect)}
	if len(m.bundle) > 0 {
		st.Certificates = append(slices.Clip(m.expiries), s.bundleExpiry(m.bundle))
	}
	return st
}

// flaw says why the material will not work for some or all connections, or is nil.
func (m *Material) flaw(now time.Time) error {
	for _, c := range m.expiries {
		if (c.Role == cache.CertificateOwn || c.Role == cache.CertificateIssuer) && !c.IsValid(now) {
			return errors.New(c.Warning(now))
		}
	}
	return cmp.Or(m.defect, m.authorityError)
}
