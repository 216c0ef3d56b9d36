// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/cache"
	"lateral/internal/converge"
	"lateral/internal/testutil/memnet"
)

// differ gives two stations equal elements and then differences: one third each is newer on
// one side, newer on the other, or exists on one side only.
func differ(a, b *station, common, d, size int) {
	value := strings.Repeat("v", size)
	e := func(i int) cache.Element {
		return cache.Element{Key: fmt.Sprint("key", i), Value: cache.Value{Bytes: value}, Attr: &cache.DefaultAttributes, Stamp: a.clock.Next(time.Now().UnixMilli())}
	}
	for i := range common {
		both := e(i)
		a.state.KeepLocked(both)
		b.state.KeepLocked(both)
	}
	for i := range d {
		switch i % 3 {
		case 0:
			a.state.KeepLocked(e(i))
		case 1:
			b.state.KeepLocked(e(i))
		default:
			a.state.KeepLocked(e(common + i))
		}
	}
}

func equal(a, b *station) bool { return a.state.Digest().Root() == b.state.Digest().Root() }

// compared links a and b and waits until a's first round is complete.
func compared(t *testing.T, a, b *station) {
	t.Helper()
	a.knows(b)
	a.run()
	b.run()
	until(t, time.Minute, "compared", func() bool { return a.roster.ensure(b.id).syncedSince(0) || b.roster.ensure(a.id).syncedSince(0) })
}

func moved(s *station) (elements, bytes int64) {
	tr := s.Synced("State")
	return int64(tr.ElementsOut), s.counters.syncBytesOut.Load()
}

// The traffic of a sync is in proportion to the difference, whatever the size of the region.
// Each element that one side lacks is sent once, and no other.
func TestSyncCostsTheDifference(t *testing.T) {
	for _, x := range []struct{ common, d, bytes int }{
		{50_000, 0, 300},
		{50_000, 1, 2_500},
		{50_000, 100, 20_000},
		{50_000, 2_000, 200_000},
		{50_000, 9_000, 1_500_000}, // more than the sketch in the digest can decode
	} {
		t.Run(fmt.Sprint(x.d), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := memnet.New()
				a, b := newStation(t, n, 1, 1), newStation(t, n, 2, 2)
				const size = 100
				differ(a, b, x.common, x.d, size)
				compared(t, a, b)
				ea, ba := moved(a)
				eb, bb := moved(b)
				if !equal(a, b) || !maps.EqualFunc(a.state.Held, b.state.Held, func(x, y cache.Element) bool { return x.Stamp == y.Stamp }) {
					t.Error("not equal")
				}
				if ea+eb != int64(x.d) {
					t.Errorf("%d and %d elements were sent, %d differed", ea, eb, x.d)
				}
				if bytes := int(ba + bb); bytes > x.bytes+x.d*(size+60) {
					t.Errorf("%d bytes for %d elements of %d, at most %d beyond them", bytes, x.d, size, x.bytes)
				} else {
					t.Logf("%d differ of %d: %d bytes, %d beyond keys and values", x.d, x.common, bytes, bytes-x.d*(size+30))
				}
				if x, y := a.Synced("State"), b.Synced("State"); x.Last+y.Last == 0 != (ea+eb == 0) || x.BytesIn+x.BytesOut < x.Last {
					t.Errorf("%+v, %+v", x, y)
				}
				a.close()
				b.close()
			})
		})
	}
}

// A region that differs more than the largest sketch can decode is compared in parts.
func TestSyncInParts(t *testing.T) {
	old := nextLevel
	defer func() { nextLevel = old }()
	nextLevel = func(int) int { return 0 }
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := newStation(t, n, 1, 1), newStation(t, n, 2, 2)
		differ(a, b, 2000, 1000, 10)
		a.bootstraps.compared(a.c.Regions()) // otherwise it would be bootstrapped
		b.bootstraps.compared(b.c.Regions())
		compared(t, a, b)
		ea, _ := moved(a)
		eb, _ := moved(b)
		if !equal(a, b) || ea+eb != 1000 || a.Synced("State").Syncs+b.Synced("State").Syncs < 5 {
			t.Errorf("%d and %d elements of 1000, %+v", ea, eb, a.Synced("State"))
		}
		a.close()
		b.close()
	})
}

// Syncs during writes neither lose elements nor bring back removed ones.
func TestSyncAmongWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := newStation(t, n, 1, 1), newStation(t, n, 2, 2)
		n.SetDelay(at(1), at(2), time.Millisecond)
		n.SetDelay(at(2), at(1), time.Millisecond)
		differ(a, b, 3000, 900, 20)
		a.knows(b)
		a.run()
		b.run()
		settled(t, time.Second, a, b)
		for i := range 300 {
			a.put(a.state, fmt.Sprint("key", i), "a")
			b.put(b.state, fmt.Sprint("key", i+100), "b")
			a.remove(a.state, fmt.Sprint("key", i+700))
			a.roster.ensure(2).Link().RequestRound()
			b.roster.ensure(1).Link().RequestRound()
			time.Sleep(300 * time.Microsecond)
		}
		until(t, time.Minute, "equal", func() bool { return equal(a, b) })
		for i := range 300 {
			if e, ok := b.state.Lookup(fmt.Sprint("key", i+700)); !ok || e.State != cache.Tombstone {
				t.Fatalf("%+v", e)
			}
		}
		a.close()
		b.close()
	})
}

// speak answers a station's sync frames until the round has ended, and returns the requests.
func speak(t *testing.T, n *memnet.Net, s *station, answer func(write func([]byte), ft FrameType, sc *Payload)) {
	c, in := greet(t, n, 2, s)
	for {
		ft, p, err := readFrame(in, nil)
		if err != nil {
			return
		}
		sc := newScan(string(p))
		switch ft {
		case frameEnd:
			c.Close()
			return
		case frameRoot, frameWhich, frameOn, frameWant, frameElements:
			answer(func(f []byte) { c.Write(f) }, ft, sc)
		}
	}
}

// Sketches that are equal although the sums differ are compared again, then with a salt, a
// limited number of times.
func TestSyncInVain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		s := newStation(t, n, 1, 1)
		s.keep(s.state, "k")
		s.run()
		var salts []uint64
		speak(t, n, s, func(write func([]byte), ft FrameType, sc *Payload) {
			id := int(sc.Uvarint64())
			sc.TextUpTo(100)
			sc.Uvarint64()
			sc.Uvarint64()
			level := sc.Byte()
			salts = append(salts, sc.Uint64())
			same := converge.SketchOf(s.state.Digest(), s.state, converge.All, int(level), salts[len(salts)-1])
			write(fr(frameCells, id, []byte{level}, converge.AppendWords(nil, same)))
		})
		if len(salts) != maxVain+1 || salts[maxVain-1] != 0 || salts[maxVain] == 0 {
			t.Errorf("%x", salts)
		}
		s.close()
	})
}

// A peer can make this node hold no more than it asked for, and no more frames than may be
// unanswered.
func TestSyncIsBounded(t *testing.T) {
	for name, lie := range map[string]func(write func([]byte), ft FrameType, sc *Payload){
		"keys without end": func(write func([]byte), ft FrameType, sc *Payload) {
			id := int(sc.Uvarint64())
			switch ft {
			case frameRoot:
				d := converge.New(1)
				d.Add("k", cache.Stamp{Time: 1 << 60})
				cells := fr(frameCells, id, []byte{converge.FirstLevel}, converge.AppendWords(nil, d.Sketch(converge.FirstLevel)))
				write(cells)
			case frameWhich, frameOn:
				var keys []any
				for i := range 100 {
					keys = append(keys, fmt.Sprint("k", i), most, most)
				}
				write(fr(frameKeys, append([]any{id}, keys...)...))
			}
		},
		"keys that were not requested": func(write func([]byte), ft FrameType, sc *Payload) {
			write(fr(frameKeys, int(sc.Uvarint64()), "k", most, most))
		},
		"an end that was not requested": func(write func([]byte), ft FrameType, sc *Payload) { write(fr(frameNext, int(sc.Uvarint64()))) },
		"another sketch": func(write func([]byte), ft FrameType, sc *Payload) {
			write(fr(frameCells, int(sc.Uvarint64()), []byte{9}, make([]byte, 8*converge.CellsOf(9))))
		},
		"a sketch too short": func(write func([]byte), ft FrameType, sc *Payload) {
			write(fr(frameCells, int(sc.Uvarint64()), []byte{converge.FirstLevel}, make([]byte, 8)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := memnet.New()
				s := newStation(t, n, 1, 1)
				s.keep(s.state, "own")
				s.run()
				speak(t, n, s, lie)
				synctest.Wait()
				if s.counters.bad.Load() != 1 {
					t.Errorf("%v", s.countersOf())
				}
				s.close()
			})
		})
	}
	l, _, stop := loneLink()
	defer stop()
	big := strings.Repeat("x", MaxSketchFrame)
	for range 2 {
		if err := l.queueSync(newScan(big)); err != nil {
			t.Error(err)
		}
	}
	if l.queueSync(newScan("x")) == nil {
		t.Error("bytes that wait are not bounded")
	}
}

// A difference that no log has and no event announces is found by the periodic comparison.
func TestPeriodicSyncFindsADifference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := newStation(t, n, 1, 1), newStation(t, n, 2, 2)
		differ(a, b, 10, 0, 10)
		compared(t, a, b)
		time.Sleep(5 * time.Second)
		synctest.Wait()
		a.state.Lock()
		a.state.KeepLocked(cache.Element{Key: "stray", Attr: &cache.DefaultAttributes, Stamp: a.clock.Next(time.Now().UnixMilli())})
		a.state.Unlock()
		until(t, 90*time.Second, "equal", func() bool { return equal(a, b) })
		a.close()
		b.close()
	})
}
