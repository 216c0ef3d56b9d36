// SPDX-License-Identifier: Apache-2.0

package shared

import (
	"maps"
	"slices"
	"strings"
)

// The versions of the settings that a host brings into a cluster. Every change by an operator has a higher one.
const (
	proposedVersion = 0 // the entry counts only on this host, and is not sent
	foundingVersion = 1
)

func (e Entry) isProposed() bool { return e.Version == proposedVersion }

// isSetByOperator reports whether an entry is a setting or a user that an operator has set.
func (e Entry) isSetByOperator() bool {
	return !e.Unset && (strings.HasPrefix(e.Name, ConfigPrefix) || strings.HasPrefix(e.Name, AccessPrefix))
}

// labelOf returns the name of an entry as operators know it, such as "timeout" or "user shop".
func labelOf(name string) string {
	_, label, _ := strings.Cut(name, "/")
	return strings.TrimSpace(strings.Replace(label, "/", " ", 1))
}

// Labels returns the settings and users among some entries, by the names that operators know.
func Labels(entries []Entry) (labels []string) {
	for _, e := range entries {
		if e.isSetByOperator() {
			labels = append(labels, labelOf(e.Name))
		}
	}
	return labels
}

// ProposalFile returns the file with which a host enters another cluster, or nil if it has nothing to bring. It keeps
// the settings and users among the entries. The other entries, such as the tier, describe the data that stays behind.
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

// IsProposed reports whether a setting has a value that counts only on this host.
func (s *Store) IsProposed(name string) bool {
	e, known := (*s.entries.Load())[name]
	return known && e.isProposed() && !e.Unset
}

// AdoptProposals makes this host's proposals settings of the cluster that it has founded with others. Where founders
// differ, all hosts choose the same value.
func (s *Store) AdoptProposals() {
	var adopted []Entry
	for _, e := range s.Entries() {
		if e.isProposed() && !e.Unset {
			adopted = append(adopted, Entry{Name: e.Name, Value: e.Value, Version: foundingVersion})
		}
	}
	s.Merge(Change{Entries: adopted, Missed: true})
}

// WithdrawProposals is for a host that has entered an existing cluster. The clients there must notice no change. A
// password stays in force on this host until the cluster sets or unsets one, so joining never removes it.
func (s *Store) WithdrawProposals() {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := maps.Clone(*s.entries.Load())
	withdrawn := Change{Missed: true}
	for _, e := range s.Entries() {
		isPassword := e.Name == Password && e.Value != NoPassword
		if e.isProposed() && !isPassword {
			delete(next, e.Name)
			withdrawn.Entries = append(withdrawn.Entries, Entry{Name: e.Name, Unset: true})
		}
	}
	if len(withdrawn.Entries) > 0 {
		s.publish(next, withdrawn)
	}
}

// noteProposals is called with mu held, or before the store is in use.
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

// Brought returns the settings and users that this process has proposed, and those among them that do not have the
// proposed value now. Both have the names that operators know.
func (s *Store) Brought() (all, replaced []string) {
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
