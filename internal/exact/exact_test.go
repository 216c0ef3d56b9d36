// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"bytes"
	"log/slog"
	"testing"
	"time"

	"lateral/cache"
	"lateral/internal/collection"
)

func newMachine() machine {
	return machine{New(Config{MaxObjects: -1, MaxBytes: 1 << 20, Attr: &cache.DefaultAttributes, Log: slog.New(slog.DiscardHandler),
		Check: func(cache.Command) error { return nil }, Notify: func(cache.Event) {}})}
}

func TestEffectsAndSnapshotsGiveTheLeadersState(t *testing.T) {
	m, restored := newMachine(), newMachine()
	b, list := m.Begin(1000).(batch), collection.Empty(collection.List)
	for _, item := range []string{"a", "b"} {
		edit := list.Edit()
		edit.Push(collection.Tail, item)
		b.Do(cache.Command{Op: cache.Put, Key: "list", Value: edit.Value()})
		list = b.live("list").Value.Held.(*collection.Collection)
	}
	b.Do(cache.Command{Op: cache.Expire, Key: "list", Attr: &cache.Attributes{MaxLife: time.Second}})
	if b.Atomically(func() { b.Do(cache.Command{Op: cache.RemoveAll}); panic("bug") }) == nil {
		t.Error("a panic is no error")
	}
	var fence int64
	for range 3 * stampsPerMilli {
		rep, _ := b.Do(cache.Command{Op: cache.Put, Key: "lock"})
		if Fence(rep.Stamp) <= fence {
			t.Fatalf("token %d follows %d", Fence(rep.Stamp), fence)
		}
		fence = Fence(rep.Stamp)
	}
	b.Do(cache.Command{Op: cache.Remove, Key: "lock"})
	if m.Apply(b.Effects()) != nil || restored.Restore(m.Snapshot()(nil)) != nil || !bytes.Equal(restored.Snapshot()(nil), b.state.appendSnapshot(nil)) {
		t.Error("the states differ")
	}
	if restored.Due(2000) || !restored.Due(2001) || restored.state.get("list").Value.Held.(*collection.Collection).Len() != 2 {
		t.Error("the list has lost items or its lifetime")
	}
}

// FuzzMachine also checks that no request has effects which members cannot apply.
func FuzzMachine(f *testing.F) {
	f.Add(append(encodeCommand(&cache.Command{Op: cache.Put, Key: "k", Attr: &cache.Attributes{MaxLife: time.Second}}), requestCommand))
	f.Add(appendEffect(nil, effectPlain, cache.Put, cache.Element{Key: "k"}))
	f.Fuzz(func(t *testing.T, data []byte) {
		m := newMachine()
		b := m.Begin(1000)
		b.Execute(data)
		if err := m.Apply(b.Effects()); err != nil {
			t.Error(err)
		}
		m.Apply(data)
		m.Restore(data)
		splitOutcome(data)
		decodeReply(string(data))
	})
}
