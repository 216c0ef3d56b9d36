// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"lateral/cache"
	"lateral/internal/db/order/view"
	"lateral/internal/storage/changelog"
)

var epoch = view.EpochID{First: 1, Process: 7}

// A store appends each value to that of its key, so a change that is lost or repeated shows.
type store struct {
	log    *Log
	values map[string]string
	groups []int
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

func (s *store) Apply(changes []Change, endMark string) error {
	for _, c := range changes {
		s.values[c.Element.Key] += c.Element.Value.Bytes
	}
	if endMark != "" {
		s.groups = append(s.groups, len(changes))
	}
	return nil
}

func (s *store) Restore(_ byte, c *cache.Change) error {
	s.values[c.Element.Key] = c.Element.Value.Bytes
	return nil
}

func (*store) Compare(string) {}

func (*store) ReadNote(string) (string, uint64, bool) { return "", 0, false }

func (s *store) subscribe(t *testing.T) Emit {
	subscription := s.log.Subscribe(1, epoch, s)
	return func(head, body []byte) {
		if err := subscription.Receive(string(head) + string(body)); err != nil {
			t.Fatal(err)
		}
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

func TestAnyCopyContinuesTheLog(t *testing.T) {
	a, b, c := newStore(7, 0), newStore(8, 0), newStore(9, 0)
	a.write("k", "1")
	a.mark(BeginMark)
	a.write("k", "2")
	a.write("k", "3")
	a.mark(EndMark)
	b.follow(t, a, 5)
	c.follow(t, a, 4)
	if c.values["k"] != "1" || c.position().Index != 1 {
		t.Fatalf("a part of a group counts: %v at %+v", c.values, c.position())
	}
	b.write("k", "4")
	c.follow(t, b, 6)
	if c.values["k"] != "1234" || c.position() != b.position() || c.position().Writes != 4 || !slices.Equal(c.groups, []int{2}) {
		t.Errorf("%v in the groups %v at %+v", c.values, c.groups, c.position())
	}
}

// Far more is written during the refill than the log holds.
func TestRefillBesideWrites(t *testing.T) {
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
	refill, err := a.log.Refill(1, new(sync.Mutex), emit, func() error { return nil })
	for i := 0; i < keys && err == nil; i++ {
		refill.Begin("r")
		refill.Append(1, put(fmt.Sprint(i), a.values[fmt.Sprint(i)]))
		refill.End()
		write()
		err = refill.Flush()
	}
	if _, valid := b.log.IndexOf(b.log.Uncommitted("1")); valid {
		t.Error("a read during a refill may be shown")
	}
	err = cmp.Or(err, refill.Finish())
	for more := true; more && err == nil; {
		more, err = refill.Next(a.log.Index(), 0, emit)
	}
	if err != nil || !maps.Equal(a.values, b.values) || a.position() != b.position() {
		t.Errorf("the copies differ: %v", err)
	}
	for _, index := range []uint64{1, a.log.Index() + 1} {
		if _, err := a.log.Resume(2, view.Position{Index: index}); !errors.Is(err, changelog.ErrGap) {
			t.Errorf("a resume at %d: %v", index, err)
		}
	}
}

func TestReadWaitsForItsKeyOnly(t *testing.T) {
	s := newStore(7, 0)
	expect := func(a, b, all uint64) {
		t.Helper()
		if got := [...]uint64{s.log.Uncommitted("a"), s.log.Uncommitted("b"), s.log.UncommittedAny()}; got != [...]uint64{a, b, all} {
			t.Errorf("the tickets are %v", got)
		}
	}
	s.write("a", "1")
	expect(1, 0, 1)
	s.write("b", "1")
	s.log.Commit(1)
	expect(0, 2, 2)
	s.log.Commit(9) // of records that never arrive
	s.log.Continue(epoch)
	s.log.Append(&cache.Change{Op: cache.RemoveAll}, "")
	expect(3, 3, 3)
	s.log.Reset(view.Position{Index: 5}, false)
	if _, valid := s.log.IndexOf(3); valid {
		t.Error("a ticket outlasts its history")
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
		if _, partial := s.log.Position(); partial && subscription.Whole() {
			t.Error("a partial copy counts as whole")
		}
	})
}
