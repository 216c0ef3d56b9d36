// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	"unsafe"

	"lateral/internal/base/cache"
	"lateral/internal/base/commandcodec"
	"lateral/internal/regions/exact/consensus"
	"lateral/internal/storage/collection"
)

func newMachine() stateMachine {
	return stateMachine{New(Config{MaxObjects: -1, MaxBytes: 1 << 20, Attr: &cache.DefaultAttributes, Log: slog.New(slog.DiscardHandler),
		Check: func(cache.Command) error { return nil }, Notify: func(cache.Event) {}})}
}

func whole(source consensus.Source) (b []byte) {
	for more := true; more; {
		b, more = source(b)
	}
	return b
}

// load restores a snapshot and returns the size of its largest piece. It clears the buffer after
// each piece, to catch a loader that keeps a reference.
func (m stateMachine) load(source consensus.Source) (largest int, err error) {
	l := m.Load()
	var b []byte
	for more := true; more; {
		b, more = source(b[:0])
		largest = max(largest, len(b))
		if err := l.Add(b); err != nil {
			return 0, err
		}
		clear(b)
	}
	l.Commit()
	return largest, nil
}

func TestEffectsAndSnapshotsGiveTheLeadersState(t *testing.T) {
	m, restored := newMachine(), newMachine()
	b, list := m.Begin(1000).(txBatch), collection.Empty(collection.List)
	for _, item := range []string{"a", "b"} {
		edit := list.Edit()
		edit.Push(collection.Tail, item)
		b.Do(cache.Command{Op: cache.Put, Key: "list", Value: edit.Value()})
		list = b.getLive("list").Value.Held.(*collection.Collection)
	}
	b.Do(cache.Command{Op: cache.Expire, Key: "list", Attr: &cache.Attributes{MaxLife: time.Second}})
	if b.Atomically(func() { b.Do(cache.Command{Op: cache.RemoveAll}); panic("bug") }) == nil {
		t.Error("Atomically returned nil after a panic, want an error")
	}
	var fence int64
	for range 3 * stampsPerMilli {
		rep, _ := b.Do(cache.Command{Op: cache.Put, Key: "lock"})
		if Fence(rep.Stamp) <= fence {
			t.Fatalf("fencing token %d follows %d, want it larger", Fence(rep.Stamp), fence)
		}
		fence = Fence(rep.Stamp)
	}
	b.Do(cache.Command{Op: cache.Remove, Key: "lock"})
	err := m.Apply(b.Effects())
	_, loadErr := restored.load(m.Snapshot())
	if err != nil || loadErr != nil || !bytes.Equal(whole(restored.Snapshot()), whole((&snapshotCursor{state: b.state.materialize()}).appendPiece)) {
		t.Errorf("the restored state differs from the leader's (Apply: %v, load: %v)", err, loadErr)
	}
	if restored.Due(2000) || !restored.Due(2001) || restored.state.get("list").Value.Held.(*collection.Collection).Len() != 2 {
		t.Error("the restored list has lost items or its TTL")
	}
}

func TestSnapshotComesInSmallPieces(t *testing.T) {
	m, restored := newMachine(), newMachine()
	b := m.Begin(1000).(txBatch)
	for _, kind := range []collection.Kind{collection.List, collection.Set, collection.Hash} {
		edit := collection.Empty(kind).Edit()
		for i := range 4000 {
			switch name := fmt.Sprint("member ", i); kind {
			case collection.List:
				edit.Push(collection.Tail, name)
			case collection.Set:
				edit.Set(name, "")
			default:
				edit.Set(name, name)
			}
		}
		b.Do(cache.Command{Op: cache.Put, Key: fmt.Sprint("collection", kind), Value: edit.Value()})
	}
	for i := range 2000 {
		b.Do(cache.Command{Op: cache.Put, Key: fmt.Sprint(i), Value: cache.Value{Bytes: strings.Repeat("v", i%100)}, Attr: &cache.Attributes{MaxLife: time.Hour, Tags: "tag"}})
	}
	if err := m.Apply(b.Effects()); err != nil || m.state.byHash.Len() != 2003 {
		t.Fatalf("Apply = %v with %d keys, want nil and 2003", err, m.state.byHash.Len())
	}
	want, source := whole(m.Snapshot()), m.Snapshot()
	joined := newMachine()
	m.state.remove(cache.RemoveAll, "") // this must not affect the snapshot already taken
	largest, err := restored.load(source)
	if err != nil || largest > consensus.PieceBytes+1<<10 || len(want) < 6*largest {
		t.Fatalf("%d bytes in pieces of up to %d: %v; want at least 6 pieces of about PieceBytes", len(want), largest, err)
	}
	if _, err := joined.load(func(b []byte) ([]byte, bool) { return append(b, want...), false }); err != nil {
		t.Fatal(err)
	}
	for e := range b.state.materialize().byHash.Scan {
		for _, got := range []*cache.Element{restored.state.get(e.key), joined.state.get(e.key)} {
			if got == nil || got.Value.Encoded() != e.Value.Encoded() || got.Stamp != e.Stamp || got.Attr.Tags != e.Attr.Tags {
				t.Fatalf("key %s differs after the restore", e.key)
			}
		}
	}
}

func TestReloadSharesUnchangedValues(t *testing.T) {
	m := newMachine()
	b := m.Begin(1000).(txBatch)
	b.Do(cache.Command{Op: cache.Put, Key: "k", Value: cache.Value{Bytes: "value"}})
	err := m.Apply(b.Effects())
	before := unsafe.StringData(m.state.get("k").Value.Bytes)
	_, loadErr := m.load(m.Snapshot())
	if err != nil || loadErr != nil || unsafe.StringData(m.state.get("k").Value.Bytes) != before || m.state.previous != nil {
		t.Errorf("the value is held twice after a reload (Apply: %v, load: %v)", err, loadErr)
	}
}

func TestUnknownEffectsAreRefused(t *testing.T) {
	m := newMachine()
	e := cache.Element{Key: "k", Value: cache.Value{Bytes: "old"}, Attr: &cache.DefaultAttributes}
	if err := m.Apply(appendEffect(nil, effectPlain, cache.Put, e)); err != nil {
		t.Fatal(err)
	}
	for _, tag := range []uint64{effectExpired + 1, (effectVersion + 1) << kindBits} {
		for _, op := range []cache.Op{cache.Put, cache.Remove} {
			if m.Apply(appendEffect(nil, tag, op, e)) == nil || m.state.get("k") == nil {
				t.Errorf("a %s with the tag %d is applied", op, tag)
			}
		}
	}
}

// Applying a batch's effects gives exactly the state that the batch saw. Until then, the batch
// leaves the shared state unchanged.
func TestBatchSeesWhatIsApplied(t *testing.T) {
	keys := []string{"a:1", "a:2", "b:1", "c"}
	view := func(tx *Tx) (text string) {
		for _, key := range keys {
			if e := tx.state.get(key); e != nil {
				text += fmt.Sprint(key, e.Value.Bytes, e.Stamp, e.Attr.MaxLife)
			}
		}
		return fmt.Sprint(text, tx.Len(), tx.state.bytes, tx.state.lastStamp)
	}
	random, m := rand.New(rand.NewPCG(1, 2)), newMachine()
	for now := int64(1000); now < 3000; now++ {
		before, b := whole(m.Snapshot()), m.Begin(now).(txBatch)
		for range random.IntN(6) {
			c := cache.Command{Key: keys[random.IntN(len(keys))], Value: cache.Value{Bytes: strings.Repeat("v", random.IntN(9))},
				Attr: &cache.Attributes{MaxLife: time.Duration(1+random.IntN(9)) * time.Millisecond, MaxIdle: -1},
				Op:   []cache.Op{cache.Put, cache.Put, cache.PutIfAbsent, cache.Expire, cache.Take, cache.Remove, cache.Keys}[random.IntN(7)]}
			if c.Op == cache.Remove && random.IntN(4) == 0 {
				c.Key = "a:"
			}
			b.Atomically(func() {
				if rep, err := b.Do(c); err != nil || c.Op == cache.Keys && rep.Count != b.Len() {
					t.Errorf("%+v: %d of %d keys, %v; want no error, and Keys to count all keys", c, rep.Count, b.Len(), err)
				}
				if random.IntN(10) == 0 {
					b.Abort(cache.ErrFull)
				}
			})
		}
		if !bytes.Equal(before, whole(m.Snapshot())) {
			t.Fatal("an uncommitted batch has changed the state")
		}
		want := view(b.Tx)
		if err := m.Apply(bytes.Clone(b.Effects())); err != nil || view(m.Local()) != want {
			t.Fatalf("at %d: Apply = %v, state:\n%s\nwant:\n%s", now, err, view(m.Local()), want)
		}
	}
}

// FuzzMachine checks that no input panics the state machine, and that the effects of any request
// can be applied.
func FuzzMachine(f *testing.F) {
	f.Add(append(commandcodec.AppendCommand(nil, &cache.Command{Op: cache.Put, Key: "k", Attr: &cache.Attributes{MaxLife: time.Second}}), requestCommand))
	f.Add(appendEffect(nil, effectPlain, cache.Put, cache.Element{Key: "k"}))
	f.Add(importRequest(true, false, "a", "k"))
	f.Fuzz(func(t *testing.T, data []byte) {
		m := newMachine()
		b := m.Begin(1000)
		b.Execute(data)
		if err := m.Apply(b.Effects()); err != nil {
			t.Error(err)
		}
		m.Apply(data)
		m.Load().Add(data)
		wireErrors.Split(data)
		commandcodec.DecodeReply(string(data))
	})
}
