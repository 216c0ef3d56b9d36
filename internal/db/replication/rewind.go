// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"lateral/internal/db/replication/replica"
	"lateral/internal/db/replication/view"
)

// A host whose log ends in a few records that the primary lacks answers the offer of a full sync with a rewind; see
// replica/rewind.go. From then on its data counts as partial, as in any full sync. So if the rewind is refused or
// interrupted, the host gets another offer, and discards all its data.

// A rewindRequest asks the primary for the log after From, and for the current values of Keys.
type rewindRequest struct {
	From view.Position `json:"from"`
	Keys []replica.Key `json:"keys"`
}

// beginRewind drops the keys that this host has changed after the given position, and prepares the request for the next
// subscription. It returns false, and changes nothing, if a rewind is not possible.
func (f *Following) beginRewind(from view.Position) (begun bool) {
	f.core.commandLock.Lock()
	defer f.core.commandLock.Unlock()
	keys, ok := f.core.log.KeysAfter(from.Index)
	if !ok || !f.core.host.Copy.CanRewind() {
		return false
	}
	f.forgetLog()
	f.core.host.Copy.BeginRewind(keys)
	f.core.config.Logger.Info("discarding the writes that no other host has received", "keys", len(keys))
	f.core.mu.Lock()
	defer f.core.mu.Unlock()
	f.rewind = &rewindRequest{From: from, Keys: keys}
	return true
}

// mayRewind reports whether this primary can serve a request for a rewind. r may be nil.
func (l *Lead) mayRewind(r *rewindRequest) bool {
	return r != nil && len(r.Keys) <= replica.MaxRewindKeys && l.core.View().Contains(r.From)
}

// openFullSync starts the feed of a full sync, or of a rewind if r is not nil. It returns the function that sends the keys.
func (l *Lead) openFullSync(id uint64, r *rewindRequest, emit replica.Emit, flush func() error) (_ *replica.FullSync, export func(*replica.FullSync) error, err error) {
	data := l.core.host.Copy
	if r == nil {
		fullSync, err := l.core.log.FullSync(id, &l.core.commandLock, emit, flush)
		return fullSync, data.Export, err
	}
	fullSync, err := l.core.log.Rewind(id, r.From, &l.core.commandLock, emit, flush)
	return fullSync, func(to *replica.FullSync) error { return data.ExportKeys(to, r.Keys) }, err
}
