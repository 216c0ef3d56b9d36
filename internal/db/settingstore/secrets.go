// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

// Secrets describes the parts of the settings that only hosts with all keys need. Light hosts and witnesses are not sent
// those parts, and do not write them to their files.
type Secrets struct {
	// Strip returns an entry without its secret. The result must keep the version, and must not have a greater value, so
	// that the whole entry replaces it.
	Strip func(Entry) Entry
	// AreNeeded reports whether this host may store the secrets. It must not block.
	AreNeeded func() bool
}

// SetSecrets must be called before the store is saved or sent to a peer.
func (s *Store) SetSecrets(secrets Secrets) { s.secrets = &secrets }

// Rewrite writes the settings file even if no entry has changed, for example after Secrets.AreNeeded has become false.
func (s *Store) Rewrite() error {
	s.saving <- struct{}{}
	s.saved = nil
	<-s.saving
	return s.Save()
}

func (s *Store) hasSecret(e Entry) bool { return s.secrets != nil && s.secrets.Strip(e) != e }

// entriesToSave returns the content of this host's file.
func (s *Store) entriesToSave() []Entry {
	if s.secrets == nil || s.secrets.AreNeeded() {
		return s.Entries()
	}
	return mapEntries(s.Entries(), s.secrets.Strip)
}

// entriesFor returns entries in the form in which a peer may have them.
func (s *Store) entriesFor(l *mesh.Link, entries []Entry) []Entry {
	if s.secrets == nil || (l.Role() == cache.FullPeer && !l.IsLight()) {
		return entries
	}
	return mapEntries(entries, s.secrets.Strip)
}

// StripFile returns a settings file in which strip has been applied to each entry.
func StripFile(file []byte, strip func(Entry) Entry) ([]byte, error) {
	entries, err := DecodeFile(file)
	if err != nil {
		return nil, err
	}
	return encodeFile(mapEntries(entries, strip)), nil
}

func mapEntries(entries []Entry, f func(Entry) Entry) []Entry {
	mapped := make([]Entry, len(entries))
	for i, e := range entries {
		mapped[i] = f(e)
	}
	return mapped
}
