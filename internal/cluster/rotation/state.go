// SPDX-License-Identifier: Apache-2.0

package rotation

import (
	"cmp"
	"net"
	"slices"
	"strings"

	"lateral/internal/cluster/secret"
)

// A phase is a stage of a rotation; see the package comment. The values are part of the wire
// format.
type phase int

const (
	offered phase = iota + 1
	active
	ended
)

// A state describes the latest rotation that a host knows of. The zero value means that there has
// been none.
type state struct {
	generation uint64
	phase      phase
	newSecret  secret.Secret
	// the secrets being replaced, with the sending secret first; empty once the rotation has ended
	old []secret.Secret
	// machineWide is set if the other services of each machine take part. It is false in a rotation
	// that an older release has begun.
	machineWide bool
	// excluded lists the removed hosts, by name or IP address. They still have an old secret and may
	// be linked, so nothing is sent to them while the rotation is pending.
	excluded []string
}

// excludes reports whether a peer must not be sent the state. Once a rotation has ended, only a peer
// that has been invited again can link.
func (s *state) excludes(peer string) bool {
	return s.isPending() && slices.Contains(s.excluded, HostOf(peer))
}

// HostOf returns the host in a peer's name, which is HOST/SERVICE or a network address.
func HostOf(peer string) string {
	if host, _, err := net.SplitHostPort(peer); err == nil {
		return host
	}
	host, _, _ := strings.Cut(peer, "/")
	return host
}

// union returns the distinct names of the lists, in the order of their first occurrence.
func union(lists ...[]string) (all []string) {
	for _, name := range slices.Concat(lists...) {
		if !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}

func (s *state) isPending() bool { return s.phase == offered || s.phase == active }

func (s *state) compare(other *state) int {
	return cmp.Or(cmp.Compare(s.generation, other.generation), cmp.Compare(s.phase, other.phase), cmp.Compare(s.newSecret.Text(), other.newSecret.Text()))
}

// valid returns the secrets that are accepted in the current phase. The first is used for sending.
func (s *state) valid() []secret.Secret {
	switch s.phase {
	case offered:
		return append(slices.Clone(s.old), s.newSecret)
	case active, ended:
		return append([]secret.Secret{s.newSecret}, s.old...)
	}
	return nil
}

// next returns the state with a pending rotation advanced by one phase.
func (s state) next() state {
	s.phase++
	if s.phase == ended {
		s.old = nil
	}
	return s
}

// A Record is the rotation state that a host stores. With the zero value, the configured secrets
// apply unchanged.
type Record struct {
	state
	// covered holds the fingerprints of the secrets that rotations have introduced or replaced,
	// newest last. Such a secret is valid only if the rotation state says so, even if it is still
	// configured.
	covered []string
	// departed lists the hosts that rotations have excluded and that have not been invited again,
	// newest first. No later rotation waits for them.
	departed []string
	host     string // the host on which the Record was stored
}

// maxCovered limits the fingerprints in a Record. It is enough to recognize the secret of a stored
// invitation for over a hundred rotations.
const maxCovered = 256

func (r *Record) covers(s secret.Secret) bool { return slices.Contains(r.covered, s.Fingerprint()) }

// appliesTo reports whether any of the configured secrets has been involved in a recorded rotation.
// If none has, the operator has replaced them all by hand, and the Record is obsolete.
func (r *Record) appliesTo(configured []secret.Secret) bool {
	return slices.ContainsFunc(configured, r.covers)
}

// Resolve returns the secrets that are valid on a host with the given configured secrets. The first
// is used for sending.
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

// ForInvitations returns the valid secrets, ordered as if a pending rotation were already active.
// The first therefore remains valid after the rotation.
func (r Record) ForInvitations(configured []secret.Secret) []secret.Secret {
	if r.phase == offered {
		r.phase = active
	}
	return r.Resolve(configured)
}

// with returns the Record that results from adopting the state s. If the rotation s is still
// pending, all configured secrets are marked as being replaced by it.
func (r Record) with(s state, configured []secret.Secret) Record {
	replaced := slices.DeleteFunc(slices.Clone(configured), func(c secret.Secret) bool { return !s.isPending() && !r.covers(c) })
	covered := slices.Clone(r.covered)
	for _, known := range slices.Concat(s.valid(), replaced) {
		covered = slices.DeleteFunc(covered, func(f string) bool { return f == known.Fingerprint() })
		covered = append(covered, known.Fingerprint())
	}
	departed := union(s.excluded, r.departed)
	return Record{state: s, covered: covered[max(0, len(covered)-maxCovered):], departed: departed[:min(len(departed), maxExcluded)], host: r.host}
}
