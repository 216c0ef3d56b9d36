// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
	"lateral/internal/storage/changelog"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/meshtest"
)

// differ stores common identical elements on both nodes, and then creates d differences: a third
// are newer on a, a third are newer on b, and a third exist only on a.
func differ(a, b *station, common, d, size int) {
	value := strings.Repeat("v", size)
	e := func(i int) cache.Element {
		return cache.Element{Key: fmt.Sprint("key", i), Value: cache.Value{Bytes: value}, Attr: &cache.DefaultAttributes, Stamp: a.Clock.Next(time.Now().UnixMilli())}
	}
	for i := range common {
		both := e(i)
		a.State.KeepLocked(both)
		b.State.KeepLocked(both)
	}
	for i := range d {
		switch i % 3 {
		case 0:
			a.State.KeepLocked(e(i))
		case 1:
			b.State.KeepLocked(e(i))
		default:
			a.State.KeepLocked(e(common + i))
		}
	}
}

func equal(a, b *station) bool { return a.State.Digest().Root() == b.State.Digest().Root() }

// compared starts and connects a and b, and waits until either has completed a sync round with the
// other.
func compared(t *testing.T, a, b *station) {
	t.Helper()
	a.Knows(b)
	a.Start()
	b.Start()
	meshtest.Until(t, time.Minute, "compared", func() bool { return syncedSince(a.Member(b.ID()), 0) || syncedSince(b.Member(a.ID()), 0) })
}

func moved(s *station) (elements, bytes int64) {
	tr := s.Synced("State")
	return int64(tr.ElementsOut), s.traffic.syncBytesOut.Load()
}

// The traffic of a sync grows with the number of differing elements, and is small for a large
// region with few differences. Only as many elements are sent as differ.
func TestSyncCostsTheDifference(t *testing.T) {
	lab.Slow(t)
	for _, x := range []struct{ common, d, bytes int }{
		{50_000, 0, 300},
		{50_000, 1, 2_500},
		{50_000, 100, 20_000},
		{50_000, 2_000, 200_000},
		{50_000, 9_000, 1_500_000}, // too many differences for the digest's built-in set reconciliation sketch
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
				if !equal(a, b) || !maps.EqualFunc(a.State.Held, b.State.Held, func(x, y cache.Element) bool { return x.Stamp == y.Stamp }) {
					t.Error("the replicas differ after the sync")
				}
				if ea+eb != int64(x.d) {
					t.Errorf("%d and %d elements were sent, %d differed", ea, eb, x.d)
				}
				if bytes := int(ba + bb); bytes > x.bytes+x.d*(size+60) {
					t.Errorf("%d bytes for %d elements of %d bytes, want an overhead of at most %d", bytes, x.d, size, x.bytes)
				} else {
					t.Logf("%d differ of %d: %d bytes, %d beyond keys and values", x.d, x.common, bytes, bytes-x.d*(size+30))
				}
				if x, y := a.Synced("State"), b.Synced("State"); x.Last+y.Last == 0 != (ea+eb == 0) || x.BytesIn+x.BytesOut < x.Last {
					t.Errorf("sync statistics are inconsistent with the traffic: %+v, %+v", x, y)
				}
				a.Stop()
				b.Stop()
			})
		})
	}
}

// If replicas differ in more keys than the largest set reconciliation sketch can decode, the region
// is split and compared in parts.
func TestSyncInParts(t *testing.T) {
	old := nextLevel
	defer func() { nextLevel = old }()
	nextLevel = func(int) int { return 0 }
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := newStation(t, n, 1, 1), newStation(t, n, 2, 2)
		differ(a, b, 2000, 1000, 10)
		a.bootstraps.compared(a.Config().Regions()) // skip the initial bulk load, so that the nodes compare instead
		b.bootstraps.compared(b.Config().Regions())
		compared(t, a, b)
		ea, _ := moved(a)
		eb, _ := moved(b)
		if !equal(a, b) || ea+eb != 1000 || a.Synced("State").Syncs+b.Synced("State").Syncs < 5 {
			t.Errorf("sent %d and %d elements, traffic %+v; want 1000 in total, at least 5 syncs and equal digests", ea, eb, a.Synced("State"))
		}
		a.Stop()
		b.Stop()
	})
}

// Syncs during writes neither lose elements nor bring back removed ones.
func TestSyncAmongWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := newStation(t, n, 1, 1), newStation(t, n, 2, 2)
		n.SetDelay(meshtest.At(1), meshtest.At(2), time.Millisecond)
		n.SetDelay(meshtest.At(2), meshtest.At(1), time.Millisecond)
		differ(a, b, 3000, 900, 20)
		a.Knows(b)
		a.Start()
		b.Start()
		meshtest.Linked(t, time.Second, a, b)
		for i := range 300 {
			a.Put(a.State, fmt.Sprint("key", i), "a")
			b.Put(b.State, fmt.Sprint("key", i+100), "b")
			a.Remove(a.State, fmt.Sprint("key", i+700))
			a.Member(2).Link().RequestRound()
			b.Member(1).Link().RequestRound()
			time.Sleep(300 * time.Microsecond)
		}
		meshtest.Until(t, time.Minute, "equal", func() bool { return equal(a, b) })
		for i := range 300 {
			if e, ok := b.State.Lookup(fmt.Sprint("key", i+700)); !ok || e.State != cache.Tombstone {
				t.Fatalf("removed key = %+v, want a tombstone", e)
			}
		}
		a.Stop()
		b.Stop()
	})
}

// speak acts as a peer of s, and passes each sync frame to answer until the round or the link ends.
func speak(t *testing.T, n *memnet.Net, s *station, answer func(write func([]byte), ft mesh.FrameType, sc *mesh.Payload)) {
	c := meshtest.Greet(t, n, 2, s)
	c.Write(meshtest.Frame(meshtest.Replay, uint64(1)))
	for {
		ft, p, err := c.Next()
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

// If two replicas' checksums differ but their set reconciliation sketches are equal, the comparison
// is retried a limited number of times. The last attempt salts the hashes, in case of a collision.
func TestEqualSketchesAreRetriedWithSalt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		s := newStation(t, n, 1, 1)
		s.Keep(s.State, "k")
		s.Start()
		var salts []uint64
		speak(t, n, s, func(write func([]byte), ft mesh.FrameType, sc *mesh.Payload) {
			id := int(sc.Uvarint64())
			sc.TextUpTo(100)
			sc.Uvarint64()
			sc.Uvarint64()
			level := sc.Byte()
			salts = append(salts, sc.Uint64())
			same := converge.SketchOf(s.State.Digest(), s.State, converge.All, int(level), salts[len(salts)-1])
			write(meshtest.Frame(frameCells, id, []byte{level}, converge.AppendWords(nil, same)))
		})
		if len(salts) != maxEqualSketches+1 || salts[maxEqualSketches-1] != 0 || salts[maxEqualSketches] == 0 {
			t.Errorf("salts = %x, want maxEqualSketches zeros and then one salt", salts)
		}
		s.Stop()
	})
}

// Unrequested or malformed sync replies are protocol errors, and the queue of sync frames has a
// byte limit.
func TestSyncIsBounded(t *testing.T) {
	for name, lie := range map[string]func(write func([]byte), ft mesh.FrameType, sc *mesh.Payload){
		"keys without end": func(write func([]byte), ft mesh.FrameType, sc *mesh.Payload) {
			id := int(sc.Uvarint64())
			switch ft {
			case frameRoot:
				d := converge.New(1)
				d.Add("k", cache.Stamp{Time: 1 << 60})
				cells := meshtest.Frame(frameCells, id, []byte{converge.FirstLevel}, converge.AppendWords(nil, d.Sketch(converge.FirstLevel)))
				write(cells)
			case frameWhich, frameOn:
				var keys []any
				for i := range 100 {
					keys = append(keys, fmt.Sprint("k", i), meshtest.Most, meshtest.Most)
				}
				write(meshtest.Frame(frameKeys, append([]any{id}, keys...)...))
			}
		},
		"keys that were not requested": func(write func([]byte), ft mesh.FrameType, sc *mesh.Payload) {
			write(meshtest.Frame(frameKeys, int(sc.Uvarint64()), "k", meshtest.Most, meshtest.Most))
		},
		"an end that was not requested": func(write func([]byte), ft mesh.FrameType, sc *mesh.Payload) {
			write(meshtest.Frame(frameNext, int(sc.Uvarint64())))
		},
		"another sketch": func(write func([]byte), ft mesh.FrameType, sc *mesh.Payload) {
			write(meshtest.Frame(frameCells, int(sc.Uvarint64()), []byte{9}, make([]byte, 8*converge.CellsOf(9))))
		},
		"a sketch too short": func(write func([]byte), ft mesh.FrameType, sc *mesh.Payload) {
			write(meshtest.Frame(frameCells, int(sc.Uvarint64()), []byte{converge.FirstLevel}, make([]byte, 8)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := memnet.New()
				s := newStation(t, n, 1, 1)
				s.Keep(s.State, "own")
				s.Start()
				speak(t, n, s, lie)
				synctest.Wait()
				if s.Counters()["protocol_errors"] != 1 {
					t.Errorf("counters = %v, want 1 protocol error", s.Counters())
				}
				s.Stop()
			})
		})
	}
	l := &link{syncIn: make(chan mesh.Payload, maxSyncWaiting)}
	big := strings.Repeat("x", mesh.MaxSketchFrame)
	for range 2 {
		if err := l.queueSync(newScan(big)); err != nil {
			t.Error(err)
		}
	}
	if l.queueSync(newScan("x")) == nil {
		t.Error("queueSync accepted a frame beyond its byte limit")
	}
}

// The periodic sync repairs a difference that never appeared in a change log.
func TestPeriodicSyncFindsADifference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := newStation(t, n, 1, 1), newStation(t, n, 2, 2)
		differ(a, b, 10, 0, 10)
		compared(t, a, b)
		time.Sleep(5 * time.Second)
		synctest.Wait()
		a.State.Lock()
		a.State.KeepLocked(cache.Element{Key: "stray", Attr: &cache.DefaultAttributes, Stamp: a.Clock.Next(time.Now().UnixMilli())})
		a.State.Unlock()
		meshtest.Until(t, 90*time.Second, "equal", func() bool { return equal(a, b) })
		a.Stop()
		b.Stop()
	})
}

// Requested elements whose total size exceeds the frame limit all arrive, split over several
// frames.
func TestElementsFitFrames(t *testing.T) {
	lab.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		s := newStation(t, n, 1, 1000)      // the larger id: the test peer's round goes first
		long := strings.Repeat("k", 60_000) // two such keys exceed the size at which a frame is flushed
		for name, size := range map[string]int{"small": 10, "huge": cache.MaxValue, "other": 10} {
			s.State.KeepLocked(cache.Element{Key: long + name, Value: cache.Value{Bytes: strings.Repeat("v", size)}, Attr: &cache.DefaultAttributes, Stamp: s.Clock.Next(1)})
		}
		s.Start()
		c := meshtest.Greet(t, n, 2, s)
		c.Write(meshtest.Frame(frameRound, 1, uint64(1)))
		c.Write(meshtest.Frame(frameRoot, 1, "State", 0, converge.Buckets, []byte{6}, uint64(0), uint64(0), uint64(0)))
		c.Write(meshtest.Frame(frameWant, 1, long+"small", long+"huge", long+"other"))
		for got := 0; got < 3; {
			ft, p, err := c.Next()
			if err != nil {
				t.Fatal(err)
			}
			if ft == frameElements {
				for rest := string(p[len("State")+1:]); rest != ""; got++ {
					_, _, rest, err = changelog.Decode(rest, 0, nil)
					if err != nil {
						t.Fatal(err)
					}
				}
			}
		}
		c.Close()
	})
}

// Elements larger than a sync frame are sent whole.
func TestSyncOfLargeElements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := newStation(t, n, 1, 1), newStation(t, n, 2, 2)
		for i, size := range []int{60 << 10, 63 << 10, 3 << 20, 10, 64 << 10} {
			e := cache.Element{Key: strings.Repeat("k", 60_000) + fmt.Sprint(i), Value: cache.Value{Bytes: strings.Repeat("v", size)}, Attr: &cache.DefaultAttributes,
				Stamp: a.Clock.Next(time.Now().UnixMilli())}
			a.State.KeepLocked(e)
		}
		a.Start()
		b.Knows(a)
		b.Start()
		meshtest.Until(t, 5*time.Second, "equal", func() bool { return a.State.Digest().Root() == b.State.Digest().Root() })
		if c := a.Counters(); c["protocol_errors"] != 0 {
			t.Errorf("counters = %v, want no protocol errors", c)
		}
		a.Stop()
		b.Stop()
	})
}

func TestPayloadRoundTrips(t *testing.T) {
	e := converge.Entry{Key: "k", Stamp: cache.Stamp{Time: 5, Node: cache.NodeID(meshtest.Most)}}
	sc := newScan(string(appendEntry(appendEntry(nil, e), converge.Entry{})))
	if a, b := readEntry(sc), readEntry(sc); a != e || b != (converge.Entry{}) || sc.Bad != "" || sc.Rest != "" {
		t.Errorf("decoded %+v, %+v, want the two encoded entries", a, b)
	}
	words := []uint64{0, 1, meshtest.Most}
	if got := converge.ReadWords(&valuecodec.Reader{Rest: string(converge.AppendWords(nil, words))}, 3); !slices.Equal(got, words) {
		t.Errorf("ReadWords = %v, want %v", got, words)
	}
	sc = newScan(string(converge.AppendWords(nil, words)))
	converge.ReadWords(&sc.Reader, 2)
	if sc.Bad == "" {
		t.Error("ReadWords accepted more words than its limit")
	}
}
