// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/cache"
	"lateral/internal/order"
	"lateral/internal/valuecodec"
)

const endMark = "\x02"

// A follower is a Stream with its only Link. A region is its name.
type follower struct {
	*Stream[string]
	t        *testing.T
	applied  []string // keys, with the caller if there is one; a group is in brackets
	failure  error
	unlinked bool
}

func newFollower(t *testing.T) *follower {
	f := &follower{t: t}
	bracket := func(open bool) { f.applied = append(f.applied, map[bool]string{true: "[", false: "]"}[open]) }
	f.Stream = New[string](order.New(order.Config{ID: func() cache.NodeID { return 1 }, Atomic: bracket, Logger: slog.New(slog.DiscardHandler)}))
	return f
}

func (f *follower) ApplyLogged(caller uint64, _ int64, _ string, c *cache.Change) error {
	if f.failure == nil {
		f.applied = append(f.applied, strings.TrimSuffix(fmt.Sprint(c.Element.Key, "/", caller), "/0"))
	}
	return f.failure
}

func (f *follower) ApplySynced(now int64, r string, c *cache.Change) error {
	return f.ApplyLogged(0, now, r, c)
}
func (f *follower) CompareIfUnlinked() bool { return f.unlinked }

func put(key string, time uint64) *cache.Change {
	return &cache.Change{Op: cache.Put, Element: cache.Element{Key: key, Stamp: cache.Stamp{Time: time, Node: 2}}}
}

func (f *follower) mark(mark string) error         { return f.ReceiveMark(f, 0, mark) }
func (f *follower) logged(key string, time uint64) { f.ReceiveChange(f, 0, "R", put(key, time)) }

func (f *follower) synced(key string, time uint64, intact bool) {
	deferred := f.Defer(f, "R", put(key, time), func() bool { return intact })
	if !deferred {
		f.applied = append(f.applied, key)
	}
}

func (f *follower) expect(want string) {
	f.t.Helper()
	if got := strings.Join(f.applied, " "); got != want {
		f.t.Errorf("it has applied %q, want %q", got, want)
	}
	f.applied = nil
}

func TestGroupIsAppliedAtItsEnd(t *testing.T) {
	f := newFollower(t)
	f.logged("before", 1)
	f.mark(order.BeginMark)
	f.logged("a", 2)
	f.logged("b", 3)
	f.expect("before")
	f.failure = cache.ErrMemory
	if err := f.mark(endMark); err != cache.ErrMemory {
		t.Errorf("without memory it returns %v", err)
	}
	f.expect("[ ]")
	f.failure = nil
	f.mark(endMark) // by the next link
	f.logged("after", 4)
	f.expect("[ a b ] after")
}

func TestGapDropsTheOpenGroup(t *testing.T) {
	f := newFollower(t)
	f.mark(order.BeginMark)
	f.logged("lost", 1)
	f.Gap(0)
	f.logged("after", 2)
	f.mark(endMark)
	f.expect("after [ ]")
}

func TestNoteNamesTheCallerOfOneChange(t *testing.T) {
	f := newFollower(t)
	f.order.ReadNotes(func(note string) uint64 { return uint64(len(note)) })
	f.mark("\x03\x01k" + "note")
	for _, key := range []string{"other", "k", "k"} {
		f.logged(key, 1)
	}
	f.expect("other k/4 k")
}

func TestEarlyElementWaitsForTheLog(t *testing.T) {
	f := newFollower(t)
	f.logged("a", 5)
	f.synced("old", 5, true)
	f.synced("early", 6, true)
	f.expect("a old")
	f.mark(order.BeginMark)
	f.logged("b", 6)
	f.EndFrame(0, 1, 3, "")
	f.expect("")
	f.mark(endMark)
	f.EndFrame(0, 4, 4, "")
	f.synced("repair", 9, false)
	f.expect("[ b ] early repair")
}

func TestEarlyElementIsReleasedOrDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFollower(t)
		f.synced("overdue", 1, true)
		time.Sleep(2 * time.Second)
		f.synced("recent", 2, true)
		f.ReleaseEarly(time.Now, time.Second, false)
		f.expect("overdue")
		f.ReleaseEarly(time.Now, time.Second, true)
		f.expect("recent")
		f.synced("unbacked", 3, true)
		f.unlinked = true
		f.ReleaseEarly(time.Now, time.Second, true)
		f.expect("")
		if f.Defers() {
			t.Error("an element is still kept")
		}
	})
}

func TestTailHasWhatAnotherMemberMayLack(t *testing.T) {
	s := New[string](nil)
	expectKept := func(want uint64) {
		t.Helper()
		if got := s.Kept(); got != want {
			t.Errorf("the tail begins at %d, want %d", got, want)
		}
	}
	s.LearnNames([]string{"A", "B"})
	s.LearnNames([]string{"A"})
	s.EndFrame(0, 1, 1, "unwanted")
	s.SetStable(0)
	for first := uint64(2); first < 10; first += 2 {
		s.EndFrame(0, first, first+1, "two")
	}
	expectKept(2)
	s.SetStable(4)
	expectKept(4)
	want := []Relay{{1, []string{"A", "B"}, 6, "two"}, {1, nil, 8, "two"}}
	if got := s.Relays(1, 7); !reflect.DeepEqual(got, want) {
		t.Errorf("from change 7 on it relays %v", got)
	}
	s.EndFrame(0, 10, 10, strings.Repeat("x", maxTail))
	expectKept(10)
	s.FailFrame()
	expectKept(0)
}

// What has been read is read the same after it has been encoded.
func FuzzRelay(f *testing.F) {
	f.Add(string(Relay{1, []string{"A", ""}, 7, "records"}.Encode()))
	f.Add("8 bytes.\xff\xff\xff\xff\x7f")
	f.Fuzz(func(t *testing.T, payload string) {
		in := valuecodec.Reader{Rest: payload}
		r := ReadRelay(&in)
		if in.Bad != "" {
			return
		}
		if again := ReadRelay(&valuecodec.Reader{Rest: string(r.Encode())}); !reflect.DeepEqual(r, again) {
			t.Errorf("%+v becomes %+v", r, again)
		}
	})
}
