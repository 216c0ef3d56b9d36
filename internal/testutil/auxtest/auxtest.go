// SPDX-License-Identifier: Apache-2.0

// Package auxtest is a conformance suite for implementations of cache.Auxiliary, the storage behind
// a region's memory. Disks, peers and remote tiers all run the same suite.
package auxtest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// Region is the name of the region for which the auxiliary under test must be opened.
const Region = "aux"

// A Subject is an auxiliary under test.
type Subject struct {
	cache.Auxiliary
	// Settle waits until all changes passed to Note are visible to Fetch.
	Settle func()
	// Reopen closes the auxiliary and opens it again. It is nil if the auxiliary's data does not
	// survive closing.
	Reopen func() Subject
	// Base is the time, in Unix milliseconds, from which the suite's stamps count. Zero means a
	// minute before the test starts.
	Base int64
}

// Run runs the suite. Each subtest calls open, which must return an empty auxiliary.
func Run(t *testing.T, open func(t *testing.T) Subject) {
	for name, test := range map[string]func(t *testing.T, s *suite){
		"put, newer, removed": testVersions, "what elements consist of": testElements, "many removed at once": testBulkRemoval,
		"late arrivals": testLateWrites, "many callers": testConcurrentCallers,
	} {
		for _, how := range []string{"fresh", "reopened"} {
			t.Run(name+"/"+how, func(t *testing.T) {
				s := &suite{Subject: open(t), t: t}
				if s.Base == 0 {
					s.Base = time.Now().UnixMilli() - 60_000
				}
				s.reopens = how == "reopened" && s.Reopen != nil
				test(t, s)
			})
		}
	}
}

type suite struct {
	Subject
	t       *testing.T
	reopens bool // whether settle reopens the auxiliary
}

// settle waits until all changes are visible. In the "reopened" variant of a test, it then reopens
// the auxiliary.
func (s *suite) settle() {
	s.t.Helper()
	s.Settle()
	if s.reopens {
		base := s.Base
		s.Subject = s.Reopen()
		s.Base = base
	}
}

func (s *suite) stamp(ms int) cache.Stamp { return cache.StampAt(s.Base+int64(ms), 7) }

func (s *suite) put(key, value string, ms int) { s.putAs(key, value, ms, &cache.DefaultAttributes) }

func (s *suite) putAs(key, value string, ms int, a *cache.Attributes) {
	s.Note(cache.Change{Op: cache.Put, Region: Region, Element: cache.Element{Key: key, Value: cache.Value{Bytes: value}, Attr: a,
		Stamp: s.stamp(ms), Accessed: s.Base + int64(ms)}})
}

func (s *suite) remove(op cache.Op, key string, ms int) {
	s.Note(cache.Change{Op: op, Region: Region, Element: cache.Element{Key: key, Stamp: s.stamp(ms), State: cache.Tombstone}})
}

// expectValue checks that a key has the value want, or is absent if want is "". It returns the
// fetched element.
func (s *suite) expectValue(key, want string) cache.Element {
	s.t.Helper()
	e, ok, err := s.Fetch(s.t.Context(), Region, key)
	if err != nil || ok != (want != "") || e.Value.Bytes != want || ok && (e.Key != key || e.State != cache.Live) {
		s.t.Errorf("%s is %.80q (%v, %v), want %.80q", cache.KeyText(key), e.Value.Bytes, ok, err, want)
	}
	return e
}

func testVersions(_ *testing.T, s *suite) {
	s.expectValue("never", "")
	s.put("k", "1", 1)
	s.put("k2", "1", 2)
	s.settle()
	s.expectValue("k", "1")
	s.expectValue("never", "")
	s.put("k", "2", 3)
	s.remove(cache.Remove, "k2", 4)
	s.settle()
	s.expectValue("k", "2")
	s.expectValue("k2", "")
	s.put("k2", "again", 5)
	s.settle()
	s.expectValue("k2", "again")
}

// testElements checks that unusual keys, large values, attributes and stamps are stored unchanged.
func testElements(t *testing.T, s *suite) {
	tags, err := cache.JoinTags("b", "a")
	if err != nil {
		t.Fatal(err)
	}
	lives := cache.Attributes{Spool: true, Lateral: true, MaxLife: time.Hour, MaxIdle: 2 * time.Hour, Size: 3, Tags: tags}
	keys := []string{"text", "with\x00zero", cache.PlainKey("\x00first"), cache.GroupKey("g", "k"), cache.JavaKey('I', "7"), "\xff\xfe", strings.Repeat("long", 1000), "colon:in:it", "ü"}
	for i, k := range keys {
		s.putAs(k, "v"+k, i+1, &lives)
	}
	big := strings.Repeat("x", 1<<20)
	s.put("big", big, 90)
	s.Note(cache.Change{Op: cache.Put, Region: Region, Element: cache.Element{Key: "java", Value: cache.Value{Bytes: "\xac\xed", Form: cache.FormJava}, Attr: &cache.DefaultAttributes, Stamp: s.stamp(91)}})
	s.settle()
	for i, k := range keys {
		e := s.expectValue(k, "v"+k)
		if e.Attr == nil || *e.Attr != lives || e.Stamp != s.stamp(i+1) {
			t.Errorf("%q: %+v, %s", k, e.Attr, e.Stamp)
		}
	}
	s.expectValue("big", big)
	if e := s.expectValue("java", "\xac\xed"); e.Value.Form != cache.FormJava {
		t.Errorf("its form is %d", e.Value.Form)
	}
}

// testBulkRemoval checks the removal of keys by prefix, by group and by tag, and of all keys.
func testBulkRemoval(t *testing.T, s *suite) {
	tag, err := cache.JoinTags("red")
	if err != nil {
		t.Fatal(err)
	}
	red := cache.DefaultAttributes
	red.Tags = tag
	fill := func(ms int) {
		s.put("p:1", "v", ms)
		s.put("p:1:2", "v", ms+1)
		s.put("px", "v", ms+2)
		s.put(cache.GroupKey("g", "1"), "v", ms+3)
		s.put(cache.GroupKey("gg", "1"), "v", ms+4)
		s.putAs("tagged", "v", ms+5, &red)
	}
	keys := []string{"p:1", "p:1:2", "px", cache.GroupKey("g", "1"), cache.GroupKey("gg", "1"), "tagged"}
	for i, c := range []struct {
		op   cache.Op
		key  string
		gone string // the indexes in keys of the removed keys, one digit each
	}{{cache.Remove, "p:", "01"}, {cache.RemoveGroup, "g", "3"}, {cache.RemoveTag, "red", "5"}, {cache.RemoveAll, "", "012345"}, {cache.Remove, "p:1:", "1"}} {
		fill(100 * (i + 1))
		s.settle()
		s.remove(c.op, c.key, 100*(i+1)+50)
		s.settle()
		for k, key := range keys {
			s.expectValue(key, map[bool]string{false: "v"}[strings.Contains(c.gone, fmt.Sprint(k))])
		}
	}
	fill(900)
	s.settle()
	for _, key := range keys {
		s.expectValue(key, "v") // these writes are newer than all the removals
	}
}

// testLateWrites checks that a write does not replace a newer version that arrived before it.
func testLateWrites(_ *testing.T, s *suite) {
	s.put("k", "new", 10)
	s.put("k", "old", 5)
	s.settle()
	s.expectValue("k", "new")
	s.put("k", "older", 4)
	s.settle()
	s.expectValue("k", "new")
}

// testConcurrentCallers writes and reads concurrently, and checks that no reader sees a partly
// written value.
func testConcurrentCallers(t *testing.T, s *suite) {
	ctx, cancel := context.WithCancel(context.Background())
	var writers, readers sync.WaitGroup
	for w := range 4 {
		key := fmt.Sprint("w", w)
		writers.Go(func() {
			for i := range 200 {
				s.put(key, strings.Repeat(fmt.Sprint(i, ","), 50), 10+i)
			}
		})
		readers.Go(func() {
			for ctx.Err() == nil {
				e, ok, err := s.Fetch(ctx, Region, key)
				first, _, _ := strings.Cut(e.Value.Bytes, ",")
				if ok && err == nil && e.Value.Bytes != strings.Repeat(first+",", 50) {
					t.Errorf("%s is %.40q", key, e.Value.Bytes)
					return
				}
				time.Sleep(10 * time.Microsecond)
			}
		})
	}
	writers.Wait()
	cancel()
	readers.Wait()
	s.settle()
	for w := range 4 {
		s.expectValue(fmt.Sprint("w", w), strings.Repeat("199,", 50))
	}
}
