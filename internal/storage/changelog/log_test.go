// SPDX-License-Identifier: Apache-2.0

package changelog

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"lateral/internal/base/cache"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func put(region, key, value string, ms int64) *cache.Change {
	return &cache.Change{Op: cache.Put, Region: region, Element: cache.Element{Key: key, Value: cache.Value{Bytes: value},
		Attr: &cache.DefaultAttributes, Stamp: cache.StampAt(ms, owner)}}
}

// keys decodes the records that a cursor has read, and returns their keys.
func keys(t interface{ Fatal(...any) }, records []byte) (out []string) {
	for rest := string(records); rest != ""; {
		c, _, more, err := Decode(rest, owner, nil)
		if err != nil {
			t.Fatal(err)
		}
		out, rest = append(out, c.Element.Key), more
	}
	return out
}

// The log numbers changes from 1 and lists regions in order of first use. A cursor can start only
// within the log.
func TestNumbersAndNames(t *testing.T) {
	l := New(owner, 0)
	if st := l.Status(); st.First != 1 || st.Next != 1 || st.Limit != DefaultLimit || l.Next() != 1 || l.Owner() != owner {
		t.Errorf("status of a new log = %+v, want First and Next 1, the default limit and the given owner", st)
	}
	for i, r := range []string{"a", "b", "a", "c"} {
		if seq := l.Append(put(r, "k", "v", 1)); seq != uint64(i+1) {
			t.Errorf("sequence number = %d, want %d", seq, i+1)
		}
	}
	if n := fmt.Sprint(l.Names(0), l.Names(2), l.Names(3), l.Names(99)); n != "[a b c] [c] [] []" {
		t.Errorf("Names from 0, 2, 3 and 99 = %s, want [a b c] [c] [] []", n)
	}
	cur, err := l.Cursor(3)
	if err != nil {
		t.Fatal(err)
	}
	records, first, count, err := cur.Read()
	if err != nil || first != 3 || count != 2 || len(keys(t, records)) != 2 || cur.Seq() != 5 {
		t.Errorf("Read = %d changes from %d, next %d, error %v; want 2 from 3, next 5", count, first, cur.Seq(), err)
	}
	if _, _, count, err := cur.Read(); count != 0 || err != nil {
		t.Errorf("Read at the end = %d changes, %v; want 0, nil", count, err)
	}
	for _, seq := range []uint64{0, 6, 1<<64 - 1} {
		if _, err := l.Cursor(seq); !errors.Is(err, ErrGap) {
			t.Errorf("Cursor(%d) = %v, want ErrGap", seq, err)
		}
	}
}

// The log drops its oldest changes to stay within its limit, and a cursor that needs them gets ErrGap.
func TestGapAndMemory(t *testing.T) {
	const limit = 64 << 10
	l := New(owner, limit)
	slow, _ := l.Cursor(1)
	value := strings.Repeat("x", 1000)
	for range 500 {
		l.Append(put("r", "k", value, 1))
		held := 0
		for _, k := range l.chunks {
			held += cap(k.buf)
		}
		if st := l.Status(); held > limit || st.Bytes > held || l.allocated != held {
			t.Fatalf("%d bytes are held, %d counted, limit %d: %+v", held, l.allocated, limit, st)
		}
	}
	st := l.Status()
	if st.First == 1 || st.Next != 501 || st.Bytes < limit/2 {
		t.Errorf("status = %+v, want old changes dropped, Next 501 and at least half the limit used", st)
	}
	if _, _, _, err := slow.Read(); !errors.Is(err, ErrGap) {
		t.Errorf("Read of a dropped change = %v, want ErrGap", err)
	}
	if _, err := l.Cursor(st.First - 1); !errors.Is(err, ErrGap) {
		t.Errorf("Cursor before the first change = %v, want ErrGap", err)
	}
	if cur, err := l.Cursor(st.First); err != nil {
		t.Error(err)
	} else if _, first, _, err := cur.Read(); first != st.First || err != nil {
		t.Errorf("Read starts at %d, error %v; want %d", first, err, st.First)
	}
	// A change larger than the limit displaces all other changes.
	l.Append(put("r", "k", strings.Repeat("x", 10*limit), 1))
	if st := l.Status(); st.First != 501 || len(l.chunks) != 1 {
		t.Errorf("status = %+v with %d chunks, want only change 501 in one chunk", st, len(l.chunks))
	}
	l.Append(put("r", "k", "v", 1))
	if st := l.Status(); len(l.chunks) > 2 || st.Next != 503 {
		t.Errorf("status = %+v with %d chunks, want Next 503 and at most 2 chunks", st, len(l.chunks))
	}
}

// Trim drops changes that all readers have read, until about keepBytes remain. It keeps every change
// that a slow reader still needs.
func TestTrim(t *testing.T) {
	l := New(owner, 32<<20)
	value := strings.Repeat("x", 10_000)
	for len(l.NeedsTrim()) == 0 {
		l.Append(put("r", "k", value, 1))
	}
	for range 1000 {
		l.Append(put("r", "k", value, 1))
	}
	behind, err := l.Cursor(500)
	if err != nil {
		t.Fatal(err)
	}
	before := l.Status()
	if long := l.Trim(0); !long || l.Status() != before {
		t.Errorf("status after Trim(0) = %+v, want %+v and a result of true", l.Status(), before)
	}
	if long := l.Trim(499); !long || l.Status().First == 1 || l.Status().First > 500 {
		t.Errorf("status after Trim(499) = %+v, want First in 2..500 and a result of true", l.Status())
	}
	if _, first, _, err := behind.Read(); first != 500 || err != nil {
		t.Errorf("slow reader got change %d, %v; want 500", first, err)
	}
	if long := l.Trim(before.Next - 1); long || l.Status().Bytes > l.keepBytes() || l.Status().Bytes < l.keepBytes()/2 {
		t.Errorf("status after trimming everything = %+v, want between half of keepBytes and keepBytes, and a result of false", l.Status())
	}
	held := 0
	for _, k := range l.chunks {
		held += cap(k.buf)
	}
	if held != l.allocated || l.chunks[0].first != l.Status().First {
		t.Errorf("%d bytes are held, %d counted", held, l.allocated)
	}
	if seq := l.Append(put("r", "k", value, 1)); seq != before.Next {
		t.Errorf("Append returned sequence number %d, want the one after %d", seq, before.Next-1)
	}
}

func TestLag(t *testing.T) {
	l := New(owner, 64<<10)
	value := strings.Repeat("x", 3000)
	for i := range int64(10) {
		l.Append(put([]string{"a", "b"}[i%2], "k", value, 1000+i))
	}
	foreign := put("b", "k", "", 5000)
	foreign.Element.Stamp.Node = 7
	l.Append(foreign)
	lag := l.Lag(4, 6000)
	if lag.Changes != 7 || lag.Millis != 6000-1004 || lag.Regions["a"].Changes != 3 || lag.Regions["b"].Changes != 4 ||
		lag.Regions["b"].Millis != 6000-1005 || lag.Bytes != lag.Regions["a"].Bytes+lag.Regions["b"].Bytes || lag.Bytes < 6*3000 {
		t.Errorf("Lag(4) = %+v, want 7 changes (3 in a, 4 in b) with their sizes and ages", lag)
	}
	if lag := l.Lag(11, 6000); lag.Changes != 0 || lag.Regions != nil {
		t.Errorf("Lag at the end of the log = %+v, want none", lag)
	}
	if lag := l.Lag(10, 6000); lag.Changes != 1 || lag.Millis != 1000 || lag.Regions["b"].Changes != 1 {
		t.Errorf("Lag(10) = %+v, want one change in b, 1000 ms old", lag)
	}
	for range 100 {
		l.Append(put("a", "k", value, 2000))
	}
	// Changes that are no longer in the log are counted, without their regions.
	if lag := l.Lag(0, 3000); lag.Changes != 111 || lag.Regions["a"].Changes >= 111 || lag.Regions["a"].Changes == 0 {
		t.Errorf("Lag(0) = %+v, want 111 changes, only some of them attributed to a", lag)
	}
}

// For any interleaving of writes and reads, a cursor reads exactly what was appended from its
// position on, or gets ErrGap.
func TestCursorReadsWhatWasAppended(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := New(owner, rapid.SampledFrom([]int{1, 32 << 10, 64 << 10, 1 << 20, 4 << 20}).Draw(t, "limit"))
		var all []string
		type reader struct {
			c    *Cursor
			next uint64
		}
		var readers []*reader
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				for range rapid.IntRange(1, 30).Draw(t, "n") {
					key := fmt.Sprint("k", len(all))
					all = append(all, key)
					size := rapid.SampledFrom([]int{0, 10, 1000, 5000, 70 << 10}).Draw(t, "size")
					if seq := l.Append(put("r", key, strings.Repeat("x", size), 1)); seq != uint64(len(all)) {
						t.Fatalf("sequence number = %d, want %d", seq, len(all))
					}
				}
			},
			"trim": func(t *rapid.T) {
				read := uint64(len(all))
				for _, r := range readers {
					if r.next >= l.Status().First {
						read = min(read, r.next-1)
					}
				}
				l.Trim(read)
			},
			"open": func(t *rapid.T) {
				seq := rapid.Uint64Range(0, uint64(len(all))+2).Draw(t, "seq")
				st := l.Status()
				c, err := l.Cursor(seq)
				if held := seq >= st.First && seq <= st.Next; held != (err == nil) {
					t.Fatalf("Cursor(%d) in log %+v = %v, want success: %t", seq, st, err, held)
				}
				if err == nil {
					readers = append(readers, &reader{c, seq})
				}
			},
			"read": func(t *rapid.T) {
				if len(readers) == 0 {
					t.Skip()
				}
				r := rapid.SampledFrom(readers).Draw(t, "reader")
				st := l.Status()
				records, first, count, err := r.c.Read()
				if lost := r.next < st.First; lost != errors.Is(err, ErrGap) {
					t.Fatalf("Read at %d in log %+v = %v, want ErrGap: %t", r.next, st, err, lost)
				}
				if err != nil {
					return
				}
				if (count == 0) != (r.next == st.Next) || first != r.next {
					t.Fatalf("%d changes from %d on, want them from %d of %+v", count, first, r.next, st)
				}
				if got, want := fmt.Sprint(keys(t, records)), fmt.Sprint(all[first-1:first-1+count]); got != want {
					t.Fatalf("read %s, want %s", got, want)
				}
				r.next += count
			},
		})
	})
}

// A stalled reader neither blocks writers nor makes the log exceed its limit. Concurrent readers get
// changes in order, or ErrGap if they fall behind.
func TestConcurrentReadersAndWriters(t *testing.T) {
	const limit, writers, each = 1 << 20, 4, 5000
	l := New(owner, limit)
	ctx, stop := context.WithCancel(t.Context())
	var run, readers, all sync.WaitGroup
	run.Go(func() { l.Run(ctx) })
	var held []byte // the bytes that the slow reader still uses
	slow, _ := l.Cursor(1)
	value := strings.Repeat("x", 500)
	l.Append(put("r", "k", value, 1))
	held, _, _, _ = slow.Read()
	before := string(held)
	for range 3 {
		readers.Go(func() {
			c, err := l.Cursor(1)
			seen := uint64(0)
			for err == nil && seen < writers*each+1 {
				if !c.Wait(ctx, nil) {
					t.Error("Wait = false before the context was cancelled")
					return
				}
				var first, count uint64
				_, first, count, err = c.Read()
				if err == nil && first != seen+1 {
					t.Errorf("Read starts at change %d, want the one after %d", first, seen)
				}
				if err == nil {
					seen += count
				}
			}
			if err != nil && !errors.Is(err, ErrGap) { // a reader may fall behind the writers
				t.Error(err)
			}
		})
	}
	for w := range writers {
		all.Go(func() {
			for i := range each {
				l.Append(put(fmt.Sprint("r", w), "k", value, 1))
				if i%100 == 0 {
					l.Lag(0, 5)
					l.Names(0)
				}
			}
		})
	}
	all.Wait()
	readers.Wait()
	stop()
	run.Wait()
	if string(held) != before {
		t.Error("bytes that a reader holds were changed")
	}
	if _, _, _, err := slow.Read(); !errors.Is(err, ErrGap) {
		t.Errorf("Read by the stalled reader = %v, want ErrGap", err)
	}
	if l.allocated > limit {
		t.Errorf("the log has allocated %d bytes, want at most %d", l.allocated, limit)
	}
	runtime.KeepAlive(held)
}

func TestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(owner, 0)
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { l.Run(ctx); close(done) }()
		c, _ := l.Cursor(1)
		got := make(chan bool, 1)
		other := make(chan struct{}, 1)
		wait := func() { got <- c.Wait(ctx, other) }
		go wait()
		synctest.Wait()
		if len(got) != 0 {
			t.Fatal("Wait returned although the log is empty")
		}
		l.Append(put("r", "k", "v", 1))
		if !<-got {
			t.Error("Wait after Append = false, want true")
		}
		c.Read()
		go wait()
		other <- struct{}{}
		if <-got {
			t.Error("Wait after a signal on the extra channel = true, want false")
		}
		go wait()
		synctest.Wait()
		stop()
		if <-got {
			t.Error("Wait after cancellation = true, want false")
		}
		<-done
		l.Append(put("r", "k", "v", 1)) // Append must not block after Run has returned
		l.Append(put("r", "k", "v", 1))
	})
}

// A change with More set does not wake waiting readers until Tell is called. A new reader sees the
// change immediately.
func TestTell(t *testing.T) {
	for _, waiting := range []int{1, fewWaiting + 1} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			l := New(owner, 0)
			go l.Run(ctx)
			var mu sync.Mutex // serializes increments of awake, which is read after synctest.Wait
			awake := 0
			for range waiting {
				cur, err := l.Cursor(1)
				if err != nil {
					t.Fatal(err)
				}
				go func() {
					if cur.Wait(ctx, nil) {
						mu.Lock()
						awake++
						mu.Unlock()
					}
				}()
			}
			l.Tell() // no effect on an empty log
			synctest.Wait()
			c := put("r", "k", "v", 1)
			c.More = true
			l.Append(c)
			synctest.Wait()
			if cur, err := l.Cursor(1); err != nil || awake != 0 || !cur.Wait(ctx, nil) {
				t.Errorf("before Tell: %d readers woken, Cursor error %v; want none woken and the change visible to a new cursor", awake, err)
			}
			l.Tell()
			synctest.Wait()
			if awake != waiting {
				t.Errorf("Tell woke %d readers, want %d", awake, waiting)
			}
			stop()
		})
	}
}

// Append wakes up to fewWaiting cursors itself, and leaves larger numbers to Run. The test
// distinguishes the two cases by starting Run late.
func TestWhoWakes(t *testing.T) {
	for _, waiting := range []int{1, fewWaiting, fewWaiting + 1} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			l := New(1, 0)
			var woken atomic.Int64
			for range waiting {
				c, err := l.Cursor(1)
				if err != nil {
					t.Fatal(err)
				}
				go func() {
					if c.Wait(ctx, nil) {
						woken.Add(1)
					}
				}()
			}
			synctest.Wait()
			l.Append(&cache.Change{Op: cache.Remove, Region: "r", Element: cache.Element{Key: "k"}})
			synctest.Wait()
			want := waiting
			if waiting > fewWaiting {
				want = 0
			}
			if woken.Load() != int64(want) {
				t.Errorf("with %d waiting cursors, Append woke %d, want %d", waiting, woken.Load(), want)
			}
			go l.Run(ctx)
			synctest.Wait()
			if woken.Load() != int64(waiting) {
				t.Errorf("with %d waiting cursors and Run started, %d woke, want all", waiting, woken.Load())
			}
			cancel()
			synctest.Wait()
		})
	}
}

func TestRecordsOutliveTheirChunk(t *testing.T) {
	l := New(1, 8*minChunk)
	c := &cache.Change{Op: cache.Remove, Element: cache.Element{Key: "first"}}
	cur, _ := l.Cursor(l.Append(c))
	records, _, _, _ := cur.Read()
	c.Element.Key = "later"
	for range 10_000 {
		l.Append(c)
	}
	if got, _, _, err := Decode(string(records), 1, nil); got.Element.Key != "first" || l.Status().First == 1 {
		t.Errorf("key in a dropped chunk = %q, %v; want first", got.Element.Key, err)
	}
}

func TestLagOfARecordWithWritten(t *testing.T) {
	l := New(1, 0)
	l.Append(&cache.Change{Op: cache.RemoveAll, Region: "First"}) // takes region number 0, which a misparsed record would refer to
	l.Append(&cache.Change{Op: cache.Remove, Region: "R", Element: cache.Element{Key: "k", Stamp: cache.StampAt(1000, 1), Attr: &cache.Attributes{Written: cache.StampAt(900, 2)}}})
	if lag := l.Lag(0, 1500).Regions["R"]; lag.Changes != 1 || lag.Millis != 500 {
		t.Errorf("lag of R = %+v, want one change, 500 ms old", lag)
	}
}

func TestLogReturnsToItsLimitAfterALoan(t *testing.T) {
	const limit = 2 << 20
	l := New(1, limit)
	c := cache.Change{Op: cache.Put, Region: "r", Element: cache.Element{Key: "k", Value: cache.Value{Bytes: strings.Repeat("v", 1000)}}}
	for _, loan := range []int{limit, 0} {
		l.Retain(1, loan)
		for range 3 * limit / 1000 {
			l.Append(&c)
		}
		if got := l.Memory(); got != limit+loan {
			t.Errorf("with %d extra bytes retained, Memory = %d, want %d", loan, got, limit+loan)
		}
	}
}
