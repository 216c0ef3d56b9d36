// SPDX-License-Identifier: Apache-2.0

package rotation

import (
	"cmp"
	"slices"

	"lateral/secret"
)

// A phase is how far a rotation has come. These are wire numbers.
type phase int

const (
	offered phase = iota + 1
	active
	ended
)

// A state is the latest rotation that a host knows of. The zero value is none.
type state struct {
	generation uint64
	phase      phase
	newSecret  secret.Secret
	old        []secret.Secret // the first was in use; empty once it has ended
}

func (s *state) isPending() bool { return s.phase == offered || s.phase == active }

func (s *state) compare(other *state) int {
	return cmp.Or(cmp.Compare(s.generation, other.generation), cmp.Compare(s.phase, other.phase), cmp.Compare(s.newSecret.Text(), other.newSecret.Text()))
}

// valid returns the secrets of the phase, the one for sending first.
func (s *state) valid() []secret.Secret {
	switch s.phase {
	case offered:
		return append(slices.Clone(s.old), s.newSecret)
	case active, ended:
		return append([]secret.Secret{s.newSecret}, s.old...)
	}
	return nil
}

// next returns the following phase of a pending rotation.
func (s state) next() state {
	s.phase++
	if s.phase == ended {
		s.old = nil
	}
	return s
}

// A Record is what a host stores. The zero value leaves the configured secrets in force.
type Record struct {
	state
	covered []string // the fingerprints of the secrets about which state decides, the latest last
}

// maxCovered bounds them. A stored invitation is recognised for over a hundred rotations.
const maxCovered = 256

func (r *Record) covers(s secret.Secret) bool { return slices.Contains(r.covered, s.Fingerprint()) }

// appliesTo is false if the operator has replaced all configured secrets.
func (r *Record) appliesTo(configured []secret.Secret) bool {
	return slices.ContainsFunc(configured, r.covers)
}

// Resolve returns the secrets in force on a host with some configured ones, the one for sending first.
func (r Record) Resolve(configured []secret.Secret) []secret.Secret {
	if !r.appliesTo(configured) {
		return configured
	}
	added := slices.DeleteFunc(slices.Clone(configured), r.covers)
	if r.covers(configured[0]) {
		return slices.Concat(r.valid(), added)
	}
	return slices.Concat(added, r.valid())
}

// ForInvitations is Resolve with the secret first that outlasts a pending rotation.
func (r Record) ForInvitations(configured []secret.Secret) []secret.Secret {
	if r.phase == offered {
		r.phase = active
	}
	return r.Resolve(configured)
}

// with returns the record of a host that has adopted a state. A pending rotation replaces all configured secrets.
func (r Record) with(s state, configured []secret.Secret) Record {
	replaced := slices.DeleteFunc(slices.Clone(configured), func(c secret.Secret) bool { return !s.isPending() && !r.covers(c) })
	covered := slices.Clone(r.covered)
	for _, known := range slices.Concat(s.valid(), replaced) {
		covered = slices.DeleteFunc(covered, func(f string) bool { return f == known.Fingerprint() })
		covered = append(covered, known.Fingerprint())
	}
	return Record{s, covered[max(0, len(covered)-maxCovered):]}
}
