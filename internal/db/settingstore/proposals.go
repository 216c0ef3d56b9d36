// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"maps"
	"slices"
	"strings"
)

// The versions of the settings that a joining host brings with it. Every change by an operator has
// a higher version.
const (
	proposedVersion = 0 // the entry applies only on this host, and is not sent
	foundingVersion = 1
)

func (e Entry) isProposed() bool { return e.Version == proposedVersion }

func (e Entry) isPassword() bool { return e.Name == Password && !e.Unset && e.Value != NoPassword }

// isSetByOperator reports whether the entry is a setting or a user that an operator has set.
func (e Entry) isSetByOperator() bool {
	return !e.Unset && (strings.HasPrefix(e.Name, ConfigPrefix) || strings.HasPrefix(e.Name, AccessPrefix))
}

// labelOf returns the name of an entry as operators know it, such as "timeout" or "user shop".
func labelOf(name string) string {
	_, label, _ := strings.Cut(name, "/")
	return strings.TrimSpace(strings.Replace(label, "/", " ", 1))
}

// Labels returns the operator-facing names of the settings and users among entries.
func Labels(entries []Entry) (labels []string) {
	for _, e := range entries {
		if e.isSetByOperator() {
			labels = append(labels, labelOf(e.Name))
		}
	}
	return labels
}

// ProposalFile returns the settings file with which a host joins another cluster, or nil if there
// is nothing to keep. It keeps the settings and users as proposals, which apply only on this host
// until the cluster has a value. Other entries, such as the tier, are dropped, because they
// describe the data that the host leaves behind.
func ProposalFile(entries []Entry) []byte {
	var kept []Entry
	for _, e := range entries {
		if e.isSetByOperator() {
			kept = append(kept, Entry{Name: e.Name, Value: e.Value, Version: proposedVersion})
		}
	}
	if len(kept) == 0 {
		return nil
	}
	return encodeFile(kept)
}

// IsProposed reports whether the setting's value is a proposal, which applies only on this host.
func (s *Store) IsProposed(name string) bool {
	e, known := (*s.entries.Load())[name]
	return known && e.isProposed() && !e.Unset
}

// AdoptProposals turns the settings that this host has brought along into cluster settings, after
// the host has founded the cluster, alone or with others. If the founders' values differ, all hosts
// pick the same one.
func (s *Store) AdoptProposals() {
	var adopted []Entry
	for _, e := range s.Entries() {
		if e.isProposed() && !e.Unset {
			adopted = append(adopted, Entry{Name: e.Name, Value: e.Value, Version: foundingVersion})
		}
	}
	s.Merge(Change{Entries: adopted, Missed: true})
}

// WithdrawProposals drops the settings that this host has brought along, after it has joined an
// existing cluster, whose clients must not notice any change. A password stays in force on this
// host until the cluster sets or unsets one, so joining never removes a password.
func (s *Store) WithdrawProposals() {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := maps.Clone(*s.entries.Load())
	withdrawn := Change{Missed: true}
	for _, e := range s.Entries() {
		if e.isProposed() && !e.isPassword() {
			delete(next, e.Name)
			withdrawn.Entries = append(withdrawn.Entries, Entry{Name: e.Name, Unset: true})
		}
	}
	if len(withdrawn.Entries) > 0 {
		s.publish(next, withdrawn)
	}
}

// noteProposals remembers which of the entries are proposals, for ProposedSettings. The caller
// holds mu, or the store is not in use yet.
func (s *Store) noteProposals(entries []Entry) {
	for _, e := range entries {
		switch {
		case !e.isProposed():
		case e.Unset:
			delete(s.proposed, e.Name)
		default:
			s.proposed[e.Name] = e.Value
		}
	}
}

// ProposedSettings returns the operator-facing names of the settings and users that this process has
// proposed, and the subset that no longer has the proposed value.
func (s *Store) ProposedSettings() (all, replaced []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.proposed)) {
		all = append(all, labelOf(name))
		if value, isSet := s.Get(name); !isSet || value != s.proposed[name] {
			replaced = append(replaced, labelOf(name))
		}
	}
	return all, replaced
}
