// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// Inside a node, a collection (such as a Redis set or list) is stored as a tree. This file encodes
// collections before they leave the public API, so that callers get bytes as for any other value.

// encodeCollections replaces the collections in a reply with their encoded bytes. It fails if the
// reply's single element is too large to encode.
func encodeCollections(rep cache.Reply, err error) (cache.Reply, error) {
	if v := &rep.Element.Value; v.Form == cache.FormCollection && collection.IsOversized(v) {
		return cache.Reply{}, collection.ErrOversized
	}
	rep.Element.Value = collection.Export(rep.Element.Value)
	for i := range rep.Elements {
		rep.Elements[i].Value = collection.Export(rep.Elements[i].Value)
	}
	return rep, err
}

// An encodingWatcher encodes the collections in the events that it returns.
type encodingWatcher struct{ *store.Watcher }

func newEncodingWatcher(w *store.Watcher, err error) (cache.Watcher, error) {
	if err != nil {
		return nil, err
	}
	return encodingWatcher{w}, nil
}

func (w encodingWatcher) Next(ctx context.Context) ([]cache.Event, error) {
	events, err := w.Watcher.Next(ctx)
	for i := range events {
		events[i].Element.Value = collection.Export(events[i].Element.Value)
	}
	return events, err
}
