// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
)

// looks returns fake input for lateral top: the status of two services at the given time, with counters proportional
// to n.
func looks(at time.Duration, n uint64) *topSample {
	now := time.Date(2026, 11, 27, 12, 0, 0, 0, time.UTC).Add(at)
	links := cache.MeshStatus{Complete: true, Expected: 1, Present: 1, Nodes: 2}
	l := &topSample{report: &inspect.Report{MeshStatus: links, Healthy: true, Status: &health.Status{Healthy: true, Summary: "healthy"}}}
	for i, service := range []string{"groupware", "admindaemon"} {
		st := cache.Status{Service: service, Node: service, Now: now}
		for j, region := range []string{"User", "SessionCache", "OXFolderCache"} {
			k := n * uint64(j+1) * uint64(i+1)
			st.Regions = append(st.Regions, cache.RegionStatus{Region: region, Mode: "replicate", Elements: 10 * (3 - j), Bytes: int64(1000 * j), Ready: true,
				Stats: cache.Stats{Hits: 3 * k, Misses: k, Puts: k / 4}})
		}
		st.Endpoints = []cache.EndpointStatus{{Links: []cache.LinkStatus{{To: cache.Party{Host: "oxgw02", Service: "groupware", Endpoint: "LTCP"}, Protocol: "mesh"}}}}
		l.nodes = append(l.nodes, st)
	}
	return l
}

// regionsIn returns the table rows in lateral top's output as initials, such as "g/U" for service groupware and
// region User.
func regionsIn(text string) (out []string) {
	for _, m := range regexp.MustCompile(`(?m)^(\w+) +(User|SessionCache|OXFolderCache) `).FindAllStringSubmatch(text, -1) {
		out = append(out, m[1][:1]+"/"+m[2][:1])
	}
	return out
}

// lateral top shows counters as rates per second, and sorts rows by the chosen column.
func TestTopRates(t *testing.T) {
	before, now := looks(0, 100), looks(2*time.Second, 300)
	for name, want := range map[string]string{"gets": "a/O a/S g/O g/S a/U g/U", "region": "a/O g/O a/S g/S a/U g/U", "elements": "a/U g/U a/S g/S a/O g/O", "stale": "a/O g/O a/S g/S a/U g/U"} {
		f := topFrame{sortColumn: columnOf(name)}
		text := string(f.draw(now, before))
		if got := strings.Join(regionsIn(text), " "); got != want {
			t.Errorf("by %s: %s, want %s\n%s", name, got, want, text)
		}
		if !strings.Contains(text, "▾"+columnOf(name).head) {
			t.Errorf("by %s: no mark\n%s", name, text)
		}
		if !regexp.MustCompile(`groupware +User +replicate +30 +0 B +400 +75% +25 `).MatchString(text) {
			t.Errorf("rates are wrong\n%s", text)
		}
	}
	f := topFrame{sortColumn: columnOf("gets")}
	for what, was := range map[string]*topSample{"at first": nil, "of another incarnation": looks(0, 0)} {
		if was != nil {
			was.nodes[0].Node, was.nodes[1].Node = "x", "y"
		}
		if text := string(f.draw(now, was)); !regexp.MustCompile(`groupware +User +replicate +30 +0 B +- +- +- `).MatchString(text) {
			t.Errorf("%s there are no rates\n%s", what, text)
		}
	}
}

// Except in tiny windows, the output of lateral top fits the window and keeps the region column and the sort column.
func TestTopFits(t *testing.T) {
	now := looks(time.Second, 1)
	now.nodes[0].Regions[0].Region = strings.Repeat("long", 30) + "\x1b[2J"
	for width := 1; width < 200; width += 3 {
		for _, height := range []int{2, 5, 24, 100} {
			f := topFrame{sortColumn: columnOf("removes"), width: width, height: height, keys: true}
			text := strings.TrimSuffix(string(f.draw(now, looks(0, 0))), "\n")
			lines := strings.Split(text, "\n")
			if len(lines) > height {
				t.Errorf("%d×%d: %d lines, want no more than the height", width, height, len(lines))
			}
			for _, l := range lines {
				if n := utf8.RuneCountInString(l); n > width && width > 20 {
					t.Errorf("%d×%d: %d columns: %s", width, height, n, l)
				}
			}
			if strings.Contains(text, "\x1b") {
				t.Errorf("a region's name reaches the terminal: %q", text)
			}
			if width > 30 && height > 20 && (!strings.Contains(text, "region") || !strings.Contains(text, "▾removes/s")) {
				t.Errorf("%d×%d: the region or sort column is missing:\n%s", width, height, text)
			}
		}
	}
}

// The first line of lateral top shows the verdict of an unhealthy cluster in red, even if all links are up.
func TestTopSummary(t *testing.T) {
	l := looks(0, 0)
	l.report.Healthy, l.report.Status.Summary = false, "unhealthy: web does not respond"
	f := topFrame{sortColumn: columnOf("gets"), colours: true}
	line, _, _ := strings.Cut(string(f.draw(l, nil)), "\n")
	if want := "\x1b[31m12:00:00  nodes here: 2, mesh complete: 1 of 1 links, 2 nodes, unhealthy: web does not respond\x1b[0m"; line != want {
		t.Errorf("%q, want %q", line, want)
	}
	if line := string(f.draw(&topSample{}, nil)); !strings.HasPrefix(line, "\x1b[31mno service responds\x1b[0m\n") {
		t.Errorf("frame = %q, want no service responds in red", line)
	}
}

// The interactive view draws each frame in one write, sorts on a key press, recovers when services return, and quits
// on q.
func TestTopLive(t *testing.T) {
	keys, ticks, frames := make(chan byte), make(chan time.Time), make(chan string)
	n := 0
	top := &topView{sortColumn: columnOf("gets"), keys: keys, tick: ticks, size: func() (int, int) { return 120, 30 },
		out: &console.Screen{Writer: writer(func(p []byte) { frames <- string(p) }), Terminal: true},
		fetchSample: func(context.Context) (*topSample, error) {
			if n++; n == 3 {
				return nil, errors.New("gone")
			}
			return looks(time.Duration(n)*time.Second, uint64(n)*100), nil
		}}
	ended := make(chan error)
	go func() { ended <- top.runInteractive(t.Context()) }()
	expect := func(what string, parts ...string) string {
		t.Helper()
		f := <-frames
		for _, p := range parts {
			if !strings.Contains(f, p) {
				t.Errorf("%s: no %q in %q", what, p, f)
			}
		}
		return f
	}
	expect("begin", enterAltScreen)
	first := expect("first", cursorHome, "▾gets/s", eraseBelow, "[q]uit")
	if strings.Contains(first, "\x1b[2J") || strings.Count(first, eraseToLineEnd+"\r\n")+1 != strings.Count(first, "\n")+1 {
		t.Errorf("it flickers, or a line is not ended: %q", first)
	}
	ticks <- time.Time{}
	expect("second", "12:00:02", "75%")
	keys <- 'e'
	expect("sorted", "12:00:02", "▾elements")
	keys <- 'z'
	expect("no such key", "▾elements")
	ticks <- time.Time{}
	expect("gone", "no service responds")
	ticks <- time.Time{}
	expect("back", "12:00:04")
	keys <- 'q'
	expect("end", leaveAltScreen)
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

type writer func(p []byte)

func (w writer) Write(p []byte) (int, error) { w(bytes.Clone(p)); return len(p), nil }

// TestTopPlain checks that plain mode prints the requested number of frames, one per interval.
func TestTopPlain(t *testing.T) {
	ticks := make(chan time.Time, 3)
	var b bytes.Buffer
	n := 0
	top := &topView{sortColumn: columnOf("gets"), n: 3, tick: ticks, out: &console.Screen{Writer: &b},
		fetchSample: func(context.Context) (*topSample, error) {
			n++
			return looks(time.Duration(n)*time.Second, uint64(n)), nil
		}}
	for range 3 {
		ticks <- time.Time{}
	}
	if err := top.runPlain(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := regexp.MustCompile(`(?m)^12:00:0\d`).FindAllString(b.String(), -1); !slices.Equal(got, []string{"12:00:02", "12:00:03", "12:00:04"}) {
		t.Errorf("frame times = %v, want 12:00:02 to 12:00:04 in\n%s", got, b.String())
	}
	if strings.Contains(b.String(), "\x1b") || strings.Contains(b.String(), "[q]uit") {
		t.Errorf("plain output = %q, want no escape sequences or key help", b.String())
	}
}

// The sort shortcuts of lateral top are unique, and none conflicts with q for quit.
func TestTopKeys(t *testing.T) {
	seen := map[byte]string{'q': "quit"}
	for _, c := range columns {
		if c.key != 0 && seen[c.key] != "" {
			t.Errorf("%c is %s and %s", c.key, seen[c.key], c.name)
		}
		seen[c.key] = c.name
	}
	if got, want := new(topFrame).keyHelp(), "sort: [r]egion"; !strings.HasPrefix(got, want) || !strings.Contains(got, "re[c]eived") {
		t.Errorf("keyHelp = %s, want sort keys in brackets", got)
	}
	if _, ok := columnForKey(0); ok {
		t.Error("a closed channel sorts")
	}
}

// lateral top lists the keys on which Java nodes disagree, with control characters replaced. It omits the table if
// there are no such keys.
func TestTopDisputes(t *testing.T) {
	now := looks(0, 0)
	f := topFrame{sortColumn: columnOf("gets")}
	if text := string(f.draw(now, nil)); strings.Contains(text, "disputed") {
		t.Errorf("want no table of disputes:\n%s", text)
	}
	o := &cache.Observed{Crossed: 9}
	for range 7 {
		o.Latest = append(o.Latest, cache.Dispute{Region: "User", KeyName: cache.NameKey("424242:3\x1b[2J"), Gap: 3 * time.Millisecond, Said: []cache.Said{{Node: "10.0.0.1:22001"}, {Node: "10.0.0.2:22001"}}})
	}
	now.nodes[1].Endpoints = append(now.nodes[1].Endpoints, cache.EndpointStatus{Observed: o})
	text := string(f.draw(now, nil))
	if n := len(regexp.MustCompile(`(?m)^admindaemon +User +424242:3.\[2J +10.0.0.1:22001, 10.0.0.2:22001 +3ms$`).FindAllString(text, -1)); n != maxDisputes || strings.Contains(text, "\x1b") {
		t.Errorf("%d disputed keys are listed, want maxDisputes without escape sequences\n%s", n, text)
	}
	if !regexp.MustCompile(`(?m)^admindaemon +- +… 4 more: lateral verify`).MatchString(text) {
		t.Errorf("others are not counted\n%s", text)
	}
	for width := 20; width < 120; width += 7 {
		f := topFrame{sortColumn: columnOf("gets"), width: width}
		for l := range strings.SplitSeq(string(f.draw(now, nil)), "\n") {
			if n := utf8.RuneCountInString(l); n > width {
				t.Errorf("%d columns of %d: %s", n, width, l)
			}
		}
	}
}

// With only Redis databases, lateral top uses none of the words of JCS.
func TestTopSpeaksOfDatabases(t *testing.T) {
	l := looks(0, 0)
	l.nodes = []cache.Status{{Service: "lateral", Regions: []cache.RegionStatus{{Region: "RespDB0", Mode: "ordered", Ready: true}}}}
	l.report.Nouns = textfmt.Redis
	f := topFrame{sortColumn: columnOf("gets"), keys: true}
	text := string(f.draw(l, nil))
	if word := regexp.MustCompile(`mesh|egion|RespDB|lements`).FindString(text); word != "" || !strings.Contains(text, "1 of 1 links, 2 hosts, healthy") {
		t.Errorf("top shows %q, want the links and hosts in the words of Redis:\n%s", word, text)
	}
}
