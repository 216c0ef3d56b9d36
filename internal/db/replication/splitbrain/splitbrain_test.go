// SPDX-License-Identifier: Apache-2.0

package splitbrain

import (
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

func session(key string, written int64) cache.Element {
	return cache.Element{Key: key, Stamp: cache.StampAt(written, 1), Attr: &cache.Attributes{MaxLife: time.Hour}}
}

func regionOf(elements ...cache.Element) Region {
	return Region{Name: "R", Each: func(yield func(*cache.Element) bool) error {
		for _, e := range elements {
			yield(&e)
		}
		return nil
	}}
}

func TestWrongClockRevokesNothing(t *testing.T) {
	for now, want := range map[time.Duration]int{time.Minute: 1, 2 * time.Hour: 0} {
		loss, _ := Measure([]Region{regionOf()}, cache.StampAt(10, 0).Time, now.Milliseconds())
		if deleted, _ := loss.Compare(regionOf(session("a", 5)), nil); len(deleted) != want {
			t.Errorf("after %v: deleted keys = %q, want %d keys", now, deleted, want)
		}
	}
}

func TestRevokeSparesWhatWasWrittenMeanwhile(t *testing.T) {
	held := map[string]cache.Element{"written": session("written", 11)}
	for i := range 5000 {
		held[strconv.Itoa(i)] = session(strconv.Itoa(i), 10)
	}
	do := func(c cache.Command) (cache.Reply, error) {
		e, found := held[c.Key]
		if c.Op == cache.Remove {
			delete(held, c.Key)
		}
		return cache.Reply{Found: found, Element: e}, nil
	}
	loss := Loss{Since: cache.StampAt(10, 0).Time}
	deleted, err := loss.Revoke("R", slices.Collect(maps.Keys(held)), func(request []byte) ([]byte, error) { return Serve(request, do), nil })
	if err != nil || deleted != 5000 || held["written"].Attr == nil {
		t.Errorf("%d are deleted and %d left: %v; want 5000 deleted and the newer key left", deleted, len(held), err)
	}
}

func FuzzRequests(f *testing.F) {
	f.Add([]byte(`{"fork":{"id":"a","keys":["k"]}}`))
	f.Add([]byte("\x01R12345678\x01k"))
	f.Fuzz(func(t *testing.T, request []byte) {
		Serve(request, func(cache.Command) (cache.Reply, error) { return cache.Reply{}, nil })
		var records Records
		records.Open(nil, "", func(cache.Partition) {})
		records.Receive(request)
		records.Receive(request)
		if list := records.List("host"); len(list) > 1 {
			t.Errorf("one record has become %v", list)
		}
	})
}
