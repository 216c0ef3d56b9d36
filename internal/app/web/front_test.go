// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// Keys and values with unusual bytes arrive at the node, and come back, unchanged.
func TestRoundTrip(t *testing.T) {
	n := newNode()
	c := serve(t, n)
	ctx := t.Context()
	for _, text := range awkward() {
		for _, key := range []string{cache.PlainKey(text), cache.GroupKey("g"+text, text), cache.GroupKey("g", text)} {
			cmd := cache.Command{Op: cache.Put, Region: "R " + text, Key: key, Value: cache.Value{Bytes: text}}
			put, err := c.Do(ctx, cmd)
			if err != nil {
				t.Fatalf("put %q: %v", key, err)
			}
			if got := n.last(t); !reflect.DeepEqual(got, cmd) {
				t.Fatalf("the node received %+v, want %+v", got, cmd)
			}
			rep, err := c.Do(ctx, cache.Command{Op: cache.Get, Region: "R", Key: key})
			if err != nil || !rep.Found {
				t.Fatalf("get %q = %+v, %v; want a hit", key, rep, err)
			}
			e := rep.Element
			if e.Key != key || e.Value.Bytes != text || e.Stamp != put.Stamp || e.Accessed != 1_800_000_000_001 || !e.Attr.Eternal {
				t.Fatalf("get %q = %+v, want the stored value and metadata", key, e)
			}
		}
	}
	rep, err := c.Do(ctx, cache.Command{Op: cache.Keys, Region: "R"})
	if err != nil {
		t.Fatal(err)
	}
	for k := range n.held {
		if !slices.Contains(rep.Keys, k) {
			t.Errorf("keys lack %q", k)
		}
	}
	if len(rep.Keys) != len(n.held) {
		t.Errorf("listed %d keys, want %d", len(rep.Keys), len(n.held))
	}
}

// Commands sent through the HTTP client reach the node with their options unchanged. Merge is rejected.
func TestCommands(t *testing.T) {
	n := newNode()
	c := serve(t, n)
	for _, cmd := range []cache.Command{
		{Op: cache.Put, Region: "User", Key: "k"},
		{Op: cache.Put, Region: "User", Key: "k", Origin: cache.LocalOnly},
		{Op: cache.Update, Region: "User", Key: "k", Value: cache.Value{Bytes: "v"}},
		{Op: cache.PutIfAbsent, Region: "User", Key: "k"},
		{Op: cache.Get, Region: "User", Key: "k", Origin: cache.LocalOnly},
		{Op: cache.Get, Region: "User", Key: "k", Token: cache.Token{Stamp: cache.Stamp{Time: 7 << 40, Node: 9}, Removed: true}},
		{Op: cache.Touch, Region: "User", Key: "k"},
		{Op: cache.Take, Region: "User", Key: cache.GroupKey("g", "k"), Acks: 2},
		{Op: cache.Touch, Region: "User", Key: cache.GroupKey("g", "elements/x"), Origin: cache.LocalOnly},
		{Op: cache.Remove, Region: "User", Key: "k"},
		{Op: cache.RemovePrefix, Region: "User", Key: "424242:"},
		{Op: cache.Remove, Region: "User", Key: "424242:"},
		{Op: cache.Remove, Region: "User", Key: ""}, // must not clear the region
		{Op: cache.Remove, Region: "User", Key: cache.GroupKey("g", "k"), Origin: cache.LocalOnly},
		{Op: cache.RemoveAll, Region: "User"},
		{Op: cache.RemoveAll, Region: "User", Origin: cache.LocalOnly},
		{Op: cache.RemoveGroup, Region: "User", Key: "a/../g"},
		{Op: cache.RemoveTag, Region: "User", Key: "user:7/é &?"},
		{Op: cache.RemoveTag, Region: "User", Key: "..", Origin: cache.LocalOnly},
		{Op: cache.Keys, Region: "User", Pattern: "4.*[^/]+"},
	} {
		if _, err := c.Do(t.Context(), cmd); err != nil {
			t.Errorf("%s: %v", cmd.Op, err)
		} else if got := n.last(t); !reflect.DeepEqual(got, cmd) {
			t.Errorf("the node received %+v, want %+v", got, cmd)
		}
	}
	if _, err := c.Do(t.Context(), cache.Command{Op: cache.Merge, Region: "User", Key: "k"}); !errors.Is(err, ErrRequest) {
		t.Errorf("Merge over HTTP = %v, want ErrRequest", err)
	}
}

// A put with its own TTLs keeps the region's other attributes, especially whether values are
// replicated.
func TestTTLs(t *testing.T) {
	n := newNode()
	c := serve(t, n)
	for _, x := range []struct {
		asked cache.Attributes
		want  cache.Attributes
	}{
		{cache.Attributes{MaxLife: 90 * time.Second}, cache.Attributes{Spool: true, MaxLife: 90 * time.Second, MaxIdle: own.MaxIdle}},
		{cache.Attributes{MaxIdle: time.Millisecond, MaxLife: -1}, cache.Attributes{Spool: true, MaxLife: -1, MaxIdle: time.Millisecond}},
		{cache.Attributes{Eternal: true, Lateral: true}, cache.Attributes{Eternal: true, Spool: true, MaxLife: own.MaxLife, MaxIdle: own.MaxIdle}},
	} {
		if _, err := c.Do(t.Context(), cache.Command{Op: cache.Put, Region: "User", Key: "k", Attr: &x.asked}); err != nil {
			t.Fatal(err)
		}
		if got := n.last(t).Attr; got == nil || *got != x.want {
			t.Errorf("asked for %+v: %+v, want %+v", x.asked, got, x.want)
		}
	}
}

// A put with tags keeps the region's other attributes. A get returns the tags, and RemoveTag removes
// the tagged elements.
func TestTags(t *testing.T) {
	n := newNode()
	c := serve(t, n)
	joined, err := cache.JoinTags("a,b", "user:7", "é\n\x7f&=%", "😀")
	if err != nil {
		t.Fatal(err)
	}
	want := own
	want.Tags = joined
	if _, err := c.Do(t.Context(), cache.Command{Op: cache.Put, Region: "User", Key: "k", Attr: &cache.Attributes{Tags: joined}}); err != nil {
		t.Fatal(err)
	}
	if got := n.last(t).Attr; got == nil || *got != want {
		t.Errorf("attributes of Put = %+v, want %+v", got, want)
	}
	want.MaxLife = time.Minute
	if _, err := c.Do(t.Context(), cache.Command{Op: cache.PutIfAbsent, Region: "User", Key: "l", Attr: &cache.Attributes{MaxLife: time.Minute, Tags: joined}}); err != nil {
		t.Fatal(err)
	}
	if got := n.last(t).Attr; got == nil || *got != want {
		t.Errorf("attributes of PutIfAbsent = %+v, want %+v", got, want)
	}
	rep, err := c.Do(t.Context(), cache.Command{Op: cache.Get, Region: "User", Key: "k"})
	if err != nil || !rep.Found || rep.Element.Attr.Tags != joined {
		t.Errorf("attributes from Get = %+v, %v; want tags %q", rep.Element.Attr, err, joined)
	}
	if s := ElementOf(rep.Element); len(s.Tags) != 4 || s.Tags[0] != "a,b" {
		t.Errorf("tags in JSON = %q, want 4, starting with 'a,b'", s.Tags)
	}
	for _, tags := range []string{strings.Repeat("x", cache.MaxTag+1), "a\x00\xff"} {
		_, err := c.Do(t.Context(), cache.Command{Op: cache.Put, Region: "User", Key: "k", Attr: &cache.Attributes{Tags: tags}})
		if !errors.Is(err, cache.ErrTag) {
			t.Errorf("Put with tags %.20q = %v, want ErrTag", tags, err)
		}
	}
	if rep, err := c.Do(t.Context(), cache.Command{Op: cache.RemoveTag, Region: "User", Key: "user:7"}); err != nil || rep.Count != 2 || len(n.held) != 0 {
		t.Errorf("RemoveTag = %+v, %v, leaving %d elements; want Count 2 and none left", rep, err, len(n.held))
	}
}

func TestReplies(t *testing.T) {
	n := newNode()
	c := serve(t, n)
	do := func(cmd cache.Command) cache.Reply {
		t.Helper()
		cmd.Region = "User"
		rep, err := c.Do(t.Context(), cmd)
		if err != nil {
			t.Fatal(err)
		}
		return rep
	}
	if rep := do(cache.Command{Op: cache.Get, Key: "k"}); rep.Found {
		t.Errorf("Get of a missing key = %+v, want not found", rep)
	}
	do(cache.Command{Op: cache.Put, Key: cache.GroupKey("g", "1")})
	do(cache.Command{Op: cache.Put, Key: "1"})
	if rep := do(cache.Command{Op: cache.PutIfAbsent, Key: "1"}); !rep.Found {
		t.Errorf("PutIfAbsent of an existing key = %+v, want Found", rep)
	}
	if rep := do(cache.Command{Op: cache.RemoveGroup, Key: "g"}); rep.Count != 1 || rep.Stamp.Node != 0xabc {
		t.Errorf("RemoveGroup = %+v, want Count 1 and a stamp of node 0xabc", rep)
	}
	if rep := do(cache.Command{Op: cache.RemoveAll}); rep.Count != 1 {
		t.Errorf("RemoveAll = %+v, want Count 1", rep)
	}
	st, err := c.Status(t.Context())
	if err != nil || st.Service != "groupware" || len(st.Regions) != 1 {
		t.Errorf("Status = %+v, %v; want service groupware with one region", st, err)
	}
}

// A node's error still matches with errors.Is on the client, and says what happened, why, and what to
// do.
func TestFailures(t *testing.T) {
	for status, is := range map[int]error{404: cache.ErrNoRegion, 400: cache.ErrKey, 413: cache.ErrTooLarge, 503: cache.ErrClosed, 504: context.DeadlineExceeded} {
		n := newNode()
		n.err = fmt.Errorf("region User: %w, number 17", is)
		c := serve(t, n)
		_, err := c.Do(t.Context(), cache.Command{Op: cache.Remove, Region: "User", Key: "k"})
		var f *Failure
		if !errors.Is(err, is) || !errors.As(err, &f) || f.Status != status || !strings.Contains(f.Saw, "number 17") || f.Why == "" || f.Do == "" {
			t.Errorf("%v came back as %#v, want a matching Failure with status %d, Saw, Why and Do", is, err, status)
		}
	}
	if f := failureOf(errors.New("boom")); f.Status != 500 || f.Code != "internal" || f.Unwrap() != nil {
		t.Errorf("failure for an unknown error = %+v, want status 500 and code internal", f)
	}
	if err := decodeFailure(502, strings.NewReader("<html>")); !strings.Contains(err.Error(), "502") {
		t.Errorf("error for a non-JSON response = %v, want it to mention 502", err)
	}
}

// Invalid requests are rejected with an explanation before they reach the node.
func TestBadRequests(t *testing.T) {
	n := newNode()
	h := n.front().Handler()
	for _, c := range []struct {
		method, target string
		status         int
		says           string
	}{
		{"GET", "/v2/status", 400, "/v2/status"},
		{"GET", "/v1/regions/Nope", 404, "Nope"},
		{"DELETE", "/v1/regions/User/elements/?group=g", 400, "empty"}, // an empty key must not remove the group
		{"GET", "/v1/regions/User/elements/k?lokal", 400, "lokal"},
		{"DELETE", "/v1/regions/User/elements?group=g", 400, "group"},
		{"PUT", "/v1/regions/User/elements/k?update&if-absent", 400, "exclude"},
		{"PUT", "/v1/regions/User/elements/k?local=perhaps", 400, "perhaps"},
		{"PUT", "/v1/regions/User/elements/k?max-life=5", 400, "duration"},
		{"PUT", "/v1/regions/User/elements/k?max-idle=-5s", 400, "duration"},
		{"PUT", "/v1/regions/User/elements/k?%zz", 400, "query"},
		{"PUT", "/v1/regions/" + strings.Repeat("r", cache.MaxRegion+1) + "/elements/k", 400, "1024"},
		{"PUT", "/v1/regions/User/elements/" + strings.Repeat("k", cache.MaxKey+1), 413, "65536"},
		{"PUT", "/v1/regions/User/elements/k?group=" + strings.Repeat("g", cache.MaxGroup+1), 413, "32768"},
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(c.method, c.target, nil))
		var body struct{ Error *Failure }
		if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil || w.Code != c.status || !strings.Contains(body.Error.Saw, c.says) {
			t.Errorf("%s %.60s = %d %s, want %d with %q", c.method, c.target, w.Code, w.Body, c.status, c.says)
		}
	}
	if len(n.asked) > 0 {
		t.Errorf("the node received %+v, want no commands", n.asked)
	}
}

// untouched is a request body that fails the test if it is read.
type untouched struct{ t *testing.T }

func (u untouched) Read([]byte) (int, error) {
	u.t.Error("the body was read")
	return 0, io.EOF
}

// endless is a body without an end and without a declared length.
type endless struct{ sent int }

func (e *endless) Read(p []byte) (int, error) { e.sent += len(p); return len(p), nil }

// An oversized value is rejected without being read if it has a Content-Length, and otherwise as soon
// as it exceeds the limit.
func TestValueLimit(t *testing.T) {
	lab.Slow(t)
	n := newNode()
	put := func(body io.Reader, length int64) *httptest.ResponseRecorder {
		r := httptest.NewRequest("PUT", "/v1/regions/User/elements/k", body)
		r.ContentLength = length
		w := httptest.NewRecorder()
		n.front().Handler().ServeHTTP(w, r)
		return w
	}
	if w := put(untouched{t}, cache.MaxValue+1); w.Code != http.StatusRequestEntityTooLarge {
		t.Errorf("PUT with an oversized Content-Length = %d %s, want 413", w.Code, w.Body)
	}
	e := &endless{}
	if w := put(e, -1); w.Code != http.StatusRequestEntityTooLarge || e.sent > 4*cache.MaxValue {
		t.Errorf("PUT of an endless body = %d after %d bytes: %s; want 413 within 4 times MaxValue", w.Code, e.sent, w.Body)
	}
	if len(n.asked) > 0 {
		t.Errorf("an oversized value reached the node")
	}
	if w := put(io.LimitReader(&endless{}, cache.MaxValue), cache.MaxValue); w.Code != http.StatusOK || len(n.last(t).Value.Bytes) != cache.MaxValue {
		t.Errorf("PUT of MaxValue bytes = %d %s, want 200 and the whole value stored", w.Code, w.Body)
	}
}

// With Accept: application/json, a get returns the value and its metadata as JSON, even for binary
// values.
func TestJSONElement(t *testing.T) {
	n := newNode()
	for _, v := range []string{"anna", "\xff\x00"} {
		n.held["k/\x00"] = cache.Element{Key: "k/\x00", Value: cache.Value{Bytes: v}, Attr: &cache.Attributes{MaxLife: 90 * time.Second, MaxIdle: -1}, Stamp: cache.StampAt(5, 1)}
		r := httptest.NewRequest("GET", "/v1/regions/User/elements/k%2F%00", nil)
		r.Header.Set("Accept", "application/json")
		w := httptest.NewRecorder()
		n.front().Handler().ServeHTTP(w, r)
		var e Element
		if err := json.Unmarshal(w.Body.Bytes(), &e); err != nil || e.Value == nil {
			t.Fatalf("want a JSON element with a value, got error %v for %s", err, w.Body)
		}
		got, err := decode(*e.Value, e.ValueEncoding)
		if err != nil || got != v || e.Key != "k/\x00" || e.MaxLife != 90 || e.MaxIdle != -1 || e.Bytes != len(v) || e.Stamp != "1970-01-01T00:00:00.005Z+0@0000000000000001" {
			t.Errorf("JSON element = %s, want value %q with its key, TTLs, size and stamp", w.Body, v)
		}
	}
}

// A request in progress is finished before Serve returns.
func TestDrain(t *testing.T) {
	arrived, proceed := make(chan struct{}), make(chan struct{})
	f := &Front{Do: func(context.Context, cache.Command) (cache.Reply, error) {
		close(arrived)
		<-proceed
		return cache.Reply{Found: true}, nil
	}}
	ln, err := Listen(runtimeDir(t), "slow")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended, answered := make(chan error, 1), make(chan error, 1)
	go func() { ended <- f.Serve(ctx, ln, nil) }()
	c := NewClient("slow", ln.Addr().String())
	defer c.Close()
	go func() {
		rep, err := c.Do(t.Context(), cache.Command{Op: cache.Remove, Region: "User", Key: "k"})
		if err == nil && !rep.Found {
			err = errors.New("another answer")
		}
		answered <- err
	}()
	<-arrived
	stop()
	select {
	case err := <-ended:
		t.Errorf("Serve returned %v while a request was under way", err)
	case <-time.After(20 * time.Millisecond): // gives Serve time to return too early; passing does not depend on this delay
	}
	close(proceed)
	if err := <-answered; err != nil {
		t.Error(err)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// The status code of /readyz reports readiness, because load balancers do not read the JSON body.
func TestReady(t *testing.T) {
	n := newNode()
	f := n.front()
	ready := true
	f.Status = func() cache.Status {
		st := n.status()
		if st.Regions[0].Ready = ready; !ready {
			st.Regions[0].Unready = "syncing 42 %, from 3 peers"
		}
		return st
	}
	for _, want := range []int{http.StatusOK, http.StatusServiceUnavailable} {
		w := httptest.NewRecorder()
		f.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/readyz", nil))
		if body := w.Body.String(); w.Code != want || !ready && !strings.Contains(body, "region User: syncing 42 %, from 3 peers") {
			t.Errorf("GET /readyz = %d, want %d, with a reason if not ready; body %s", w.Code, want, body)
		}
		ready = false
	}
}
