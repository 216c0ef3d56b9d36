// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/db/replication/view"
	"lateral/internal/storage/changelog"
)

var epoch = view.EpochID{First: 1, Process: 7}

// A store is a fake database that appends each written value to its key, which exposes lost or repeated changes.
type store struct {
	log      *Log
	values   map[string]string
	groups   []int
	requests map[uint64]string
	free     int // the largest size in bytes that Admit accepts; 0 is no limit
	maxKeys  int // CheckGrowth fails beyond this number of keys; 0 is no limit
}

func newStore(owner cache.NodeID, limit int) *store {
	return &store{log: NewLog(changelog.New(owner, limit)), values: map[string]string{}}
}

func put(key, value string) cache.Change {
	return cache.Change{Op: cache.Put, Region: "r", Element: cache.Element{Key: key, Value: cache.Value{Bytes: value}, Stamp: cache.StampAt(1, 7)}}
}

func (s *store) write(key, value string) {
	s.log.Append(new(put(key, value)), "")
	s.values[key] += value
}

func (s *store) mark(kind byte) {
	s.log.Append(&cache.Change{Op: cache.Remove, Element: cache.Element{Value: cache.Value{Bytes: string(kind)}}}, "")
}

func (s *store) position() view.Position {
	p, _ := s.log.Position()
	return p
}

func (s *store) Apply(changes []Change, more func() []Change, endMark string) error {
	count := 0
	for ; changes != nil; changes = more() {
		for _, c := range changes {
			s.values[strings.Clone(c.Element.Key)] += strings.Clone(c.Element.Value.Bytes)
		}
		count += len(changes)
	}
	if endMark != "" {
		s.groups = append(s.groups, count)
	}
	return nil
}

func (s *store) Request(id uint64) string { return s.requests[id] }

func (s *store) Restore(_ byte, c *cache.Change) error {
	s.values[c.Element.Key] = c.Element.Value.Bytes
	return nil
}

func (*store) Prepare(int) {}

func (s *store) Admit(size int) error {
	if s.free > 0 && size > s.free {
		return cache.ErrMemory
	}
	return nil
}

func (s *store) CheckGrowth() error {
	if s.maxKeys > 0 && len(s.values) > s.maxKeys {
		return cache.ErrMemory
	}
	return nil
}

// EffectCost assumes that every patch allocates a new string.
func (*store) EffectCost(c cache.Change) int {
	length, _ := binary.Uvarint([]byte(c.Element.Value.Bytes))
	return int(min(length, changelog.MaxString))
}

func (*store) BeginFullSync() {}

func (*store) Compare(string) {}

func (*store) ReadNote(string) (string, uint64, bool) { return "", 0, false }

func (s *store) subscribe(t *testing.T) Emit {
	subscription := s.log.Subscribe(1, epoch, s)
	return func(head, body []byte) {
		frame := slices.Concat(head, body)
		if err := subscription.Receive(borrow.String(frame)); err != nil {
			t.Fatal(err)
		}
		clear(frame)
	}
}

func (s *store) follow(t *testing.T, primary *store, upTo uint64) {
	feed, err := primary.log.Resume(1, s.position())
	emit := s.subscribe(t)
	for more := true; more && err == nil; {
		more, err = feed.Next(upTo, 0, emit)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestGroupOutlastsItsFrames(t *testing.T) {
	a, b := newStore(7, 0), newStore(8, 0)
	a.mark(BeginMark)
	for i := range 300 {
		a.write(fmt.Sprint("k", i), strings.Repeat(fmt.Sprint(i), 1+i%4*500))
	}
	a.mark(EndMark)
	feed, err := a.log.Resume(1, b.position())
	emit := b.subscribe(t)
	for upTo := uint64(7); err == nil && feed.Sent() < a.log.Index(); upTo += 7 {
		_, err = feed.Next(min(upTo, a.log.Index()), 0, emit)
	}
	if err != nil || !maps.Equal(a.values, b.values) || len(b.groups) != 1 {
		t.Errorf("replica has %d keys from groups %v, error %v; want the primary's values from one group", len(b.values), b.groups, err)
	}
}

func TestAnyReplicaCanContinueTheLog(t *testing.T) {
	a, b, c := newStore(7, 0), newStore(8, 0), newStore(9, 0)
	a.write("k", "1")
	a.mark(BeginMark)
	a.write("k", "2")
	a.write("k", "3")
	a.mark(EndMark)
	b.follow(t, a, 5)
	c.follow(t, a, 4)
	if c.values["k"] != "1" || c.position().Index != 1 {
		t.Fatalf("an incomplete group was applied: %v at %+v", c.values, c.position())
	}
	b.write("k", "4")
	c.follow(t, b, 6)
	if c.values["k"] != "1234" || c.position() != b.position() || c.position().Writes != 4 || !slices.Equal(c.groups, []int{2}) {
		t.Errorf("replica has %v from groups %v at %+v, want k=1234, one group of 2, and 4 writes", c.values, c.groups, c.position())
	}
}

// A full sync succeeds even if far more is written meanwhile than the log can hold.
func TestFullSyncDuringWrites(t *testing.T) {
	const keys = 200
	a, b, r := newStore(7, 32<<10), newStore(8, 0), rand.New(rand.NewPCG(1, 2))
	a.log.Continue(epoch)
	write := func() {
		for range 50 {
			a.write(fmt.Sprint(r.IntN(keys)), fmt.Sprint(r.Int()))
		}
	}
	write()
	b.log.Reset(view.Position{}, true)
	emit := b.subscribe(t)
	fullSync, err := a.log.FullSync(1, new(sync.Mutex), emit, func() error { return nil })
	for i := 0; i < keys && err == nil; i++ {
		fullSync.Begin("r")
		fullSync.Append(1, put(fmt.Sprint(i), a.values[fmt.Sprint(i)]))
		fullSync.End()
		write()
		err = fullSync.Flush()
	}
	if _, valid := b.log.IndexOf(b.log.Uncommitted("1")); valid {
		t.Error("a read ticket is valid during a full sync, want invalid")
	}
	err = cmp.Or(err, fullSync.Finish())
	for more := true; more && err == nil; {
		more, err = fullSync.Next(a.log.Index(), 0, emit)
	}
	if err != nil || !maps.Equal(a.values, b.values) || a.position() != b.position() {
		t.Errorf("the replica differs from the primary after a full sync (error: %v)", err)
	}
	for _, index := range []uint64{1, a.log.Index() + 1} {
		if _, err := a.log.Resume(2, view.Position{Index: index}); !errors.Is(err, changelog.ErrGap) {
			t.Errorf("Resume at %d = %v, want ErrGap", index, err)
		}
	}
}

func TestReadWaitsForItsKeyOnly(t *testing.T) {
	s := newStore(7, 0)
	expect := func(a, b, all uint64) {
		t.Helper()
		if got := [...]uint64{s.log.Uncommitted("a"), s.log.Uncommitted("b"), s.log.UncommittedAny()}; got != [...]uint64{a, b, all} {
			t.Errorf("the tickets are %v, want [%d %d %d]", got, a, b, all)
		}
	}
	s.write("a", "1")
	expect(1, 0, 1)
	s.write("b", "1")
	s.log.Commit(1)
	expect(0, 2, 2)
	s.log.Commit(9) // commit records that never arrive
	s.log.Continue(epoch)
	s.log.Append(&cache.Change{Op: cache.RemoveAll}, "")
	expect(3, 3, 3)
	s.log.Reset(view.Position{Index: 5}, false)
	if _, valid := s.log.IndexOf(3); valid {
		t.Error("a ticket is still valid after Reset")
	}
}

func FuzzSubscription(f *testing.F) {
	record := string(changelog.Append(nil, new(put("k", "v")), 0, 7))
	f.Add("\x01\x01{}", "\x02\x01\x01r", "\x03\x01\x00"+record, false)
	f.Add("\x01\x01"+`{"refill":true}`, "\x04\x01\x01r\x01"+record, "\x05\x01", true)
	f.Fuzz(func(t *testing.T, a, b, c string, cleared bool) {
		s := newStore(8, 0)
		s.log.Reset(view.Position{}, cleared)
		subscription := s.log.Subscribe(1, epoch, s)
		for _, frame := range []string{a, b, c} {
			if err := subscription.Receive(frame); err != nil && !errors.Is(err, ErrFrame) {
				t.Fatal(err)
			}
		}
		if _, partial := s.log.Position(); partial && subscription.IsComplete() {
			t.Error("IsComplete = true for a partially synced replica")
		}
	})
}

func TestLongGroupIsAppliedWholeAndInOrder(t *testing.T) {
	const writes = 20 * maxStaged
	a, b, c := newStore(7, 0), newStore(8, 0), newStore(9, 0)
	a.mark(BeginMark)
	for i := range writes {
		a.write(fmt.Sprint(i%100), fmt.Sprint(i, " "))
	}
	a.mark(EndMark)
	a.write("k", "after")
	b.follow(t, a, writes+1)
	if len(b.values) > 0 || b.position().Index > 0 {
		t.Fatalf("%d keys of an open group are applied", len(b.values))
	}
	b.follow(t, a, writes+3)
	c.follow(t, b, writes+3)
	for _, s := range []*store{b, c} {
		if !maps.Equal(a.values, s.values) || !slices.Equal(s.groups, []int{writes}) || s.position().Index != writes+3 {
			t.Errorf("applied groups %v at %+v, want one complete group and the primary's values", s.groups, s.position())
		}
	}
}

// echoed returns a primary whose log includes two values from a forwarded request, and the frames that it sends to the
// host that forwarded the request.
func echoed(t testing.TB, request string) (primary *store, frames []string) {
	primary = newStore(7, 0)
	feed, err := primary.log.Resume(1, view.Position{})
	if err != nil {
		t.Fatal(err)
	}
	half := len(request) / 2
	primary.write("a", "sent")
	primary.write("b", request[3:half])
	feed.ValueRef(ValueRef{Index: 2, Request: 5, Offset: 3, Length: half - 3})
	primary.write("c", request[half:])
	feed.ValueRef(ValueRef{Index: 3, Request: 5, Offset: half, Length: len(request) - half})
	primary.write("b", "sent too")
	feed.Next(4, 0, func(head, body []byte) { frames = append(frames, string(head)+string(body)) })
	return primary, frames
}

func TestValueOfTheOriginIsNotSentBack(t *testing.T) {
	request := strings.Repeat("0123456", 1000)
	a, frames := echoed(t, request)
	if size := len(strings.Join(frames, "")); size > len(request)/10 {
		t.Errorf("%d bytes are sent, want at most a tenth of the request", size)
	}
	b, c := newStore(8, 0), newStore(9, 0)
	b.requests = map[uint64]string{5: request}
	emit := b.subscribe(t)
	for _, frame := range frames {
		emit([]byte(frame), nil)
	}
	c.follow(t, b, 4)
	if !maps.Equal(a.values, b.values) || !maps.Equal(a.values, c.values) {
		t.Errorf("the replicas differ from the primary: %.40q", b.values)
	}
}

func TestValueRefOfAnEndedRequestLeavesTheCopyIntact(t *testing.T) {
	a, frames := echoed(t, strings.Repeat("v", 1000))
	b := newStore(8, 0)
	subscription := b.log.Subscribe(1, epoch, b)
	var err error
	for _, frame := range frames {
		err = cmp.Or(err, subscription.Receive(frame))
	}
	b.follow(t, a, 4)
	if err != ErrValueRef || !maps.Equal(a.values, b.values) {
		t.Errorf("Receive = %v, values after resuming = %.40q; want ErrValueRef and the primary's values", err, b.values)
	}
}

func FuzzValueRefs(f *testing.F) {
	request := strings.Repeat("v", 100)
	_, frames := echoed(f, request)
	last := len(frames) - 1
	f.Add(frames[last])
	f.Fuzz(func(t *testing.T, frame string) {
		b := newStore(8, 0)
		b.requests = map[uint64]string{5: request}
		subscription := b.log.Subscribe(1, epoch, b)
		for _, first := range frames[:last] {
			subscription.Receive(first)
		}
		err := subscription.Receive(frame)
		if err != nil && err != ErrValueRef && !errors.Is(err, ErrFrame) {
			t.Errorf("Receive = %v, want nil, ErrValueRef or ErrFrame", err)
		}
	})
}
