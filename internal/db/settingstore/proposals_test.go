// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"maps"
	"slices"
	"testing"
)

// joined returns the store of a host that has entered another cluster with a password, two settings and a tier.
func joined(t *testing.T) *Store {
	t.Helper()
	entries, err := DecodeFile(ProposalFile([]Entry{
		{Name: Password, Value: "resetpass #1", Version: 90}, {Name: ConfigPrefix + "timeout", Value: "300", Version: 91},
		{Name: ConfigPrefix + "appendfsync", Value: "always", Version: 92}, {Name: "tier", Value: "old", Version: 93},
	}))
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{Entries: entries})
	s.Merge(Change{Entries: []Entry{{Name: ConfigPrefix + "timeout", Value: "10", Version: 5}}})
	return s
}

func TestFounderKeepsWhatTheClusterLacks(t *testing.T) {
	s := joined(t)
	s.AdoptProposals()
	want := map[string]string{Password: "resetpass #1", ConfigPrefix + "timeout": "10", ConfigPrefix + "appendfsync": "always"}
	if !maps.Equal(s.All(""), want) || slices.ContainsFunc(s.Entries(), Entry.isProposed) {
		t.Errorf("the entries are %v, want %v and no proposals", s.Entries(), want)
	}
	if _, replaced := s.ProposedSettings(); !slices.Equal(replaced, []string{"timeout"}) {
		t.Errorf("replaced settings = %v, want [timeout]", replaced)
	}
}

func TestLaterHostKeepsOnlyItsPassword(t *testing.T) {
	s := joined(t)
	s.WithdrawProposals()
	want := map[string]string{Password: "resetpass #1", ConfigPrefix + "timeout": "10"}
	if !maps.Equal(s.All(""), want) || !s.IsProposed(Password) {
		t.Errorf("the entries are %v, want %v with a proposed password", s.Entries(), want)
	}
	if _, replaced := s.ProposedSettings(); !slices.Equal(replaced, []string{"appendfsync", "timeout"}) {
		t.Errorf("replaced settings = %v, want [appendfsync timeout]", replaced)
	}
	s.Merge(Change{Entries: []Entry{{Name: Password, Unset: true, Version: 6}}})
	if _, isSet := s.Get(Password); isSet {
		t.Error("the cluster cannot remove the password")
	}
}
