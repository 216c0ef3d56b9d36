// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"bytes"
	"encoding/xml"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/transfer/respclient"
)

func TestSlowestHostIsComparedWithFastestServer(t *testing.T) {
	of := func(name string, rate, cpu float64) *series {
		return &series{system: &system{product: product{name: name}}, rates: []float64{rate}, cpu: []float64{cpu}}
	}
	r := compareSeries(workload{title: "SET"},
		[]*series{of("", 300, 12), of("", 100, 9)}, []*series{of("Redis", 150, 4), of("Valkey", 200, 6)})
	if got, want := strings.Join(r.cells(), "|"), "SET|100/s|200/s, Valkey|0.50|1.50|3.00 (12 µs)"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestWrongRepliesAreErrors(t *testing.T) {
	for reply, right := range map[string]bool{"$100\r\n" + value(1) + "\r\n": true, "$100\r\n" + value(2) + "\r\n": false, "$-1\r\n": false, "-ERR\r\n": false, "": false} {
		c := &client{replies: respclient.NewReader(strings.NewReader(reply))}
		c.expectValue(value(1))
		if (c.err == nil) != right {
			t.Errorf("reply %q: error = %v, want accepted: %t", reply, c.err, right)
		}
	}
}

func TestPublishReplacesOnlyTheTable(t *testing.T) {
	root := t.TempDir()
	err := os.CopyFS(root, fstest.MapFS{resultsPath: {Data: []byte("head\n" + clusterSection.Begin() + "OLD\n" + clusterSection.End() + "tail\n")}})
	if err != nil {
		t.Fatal(err)
	}
	results := []result{{title: "a <rate>", unit: perSecond, ratio: 2}, {title: "a wait", unit: "ms", ours: 150, theirs: 120}}
	if err := publish(root, results, "Conditions."); err != nil {
		t.Fatal(err)
	}
	text, _ := os.ReadFile(filepath.Join(root, resultsPath))
	if !regexp.MustCompile(`(?s)^head\n.*a <rate>.*a wait.*Conditions.*tail\n$`).Match(text) || bytes.Contains(text, []byte("OLD")) {
		t.Errorf("want only the table replaced, got page:\n%s", text)
	}
	svg, _ := os.ReadFile(filepath.Join(root, "docs", plotLink))
	if err := xml.Unmarshal(svg, new(struct{})); err != nil || !bytes.Contains(svg, []byte(behindColor)) {
		t.Errorf("want valid SVG that uses behindColor, got error %v for:\n%s", err, svg)
	}
}

func TestPublishedCommandOmitsLocalPaths(t *testing.T) {
	got := publicCommand([]string{"cluster", "-lateral", "/a", "-write", "-rows", "fill|flush", "-dir=/b", "-servers", ""})
	if want := "cluster -rows 'fill|flush' -servers ''"; got != want {
		t.Errorf("command = %q, want %q", got, want)
	}
}

func TestSmallRun(t *testing.T) {
	server, tools := redistest.Redis8.Program(t), lab.Tool(t, "")
	if err := (&queue{tools: tools}).readSources(); err != nil {
		t.Skip(err)
	}
	job := new(clusterJob)
	execute(t, job, "-servers", server, "-rows", "get-16|get-multi|get-script|rename|set-tls|bullmq|brpop|sinter|zunionstore|delete|fill|flush", "-rounds", "1", "-time", "20ms", "-keys", "1000")
	if len(job.results) != 13 {
		t.Fatalf("got %d result rows, want 13", len(job.results))
	}
	for _, r := range job.results {
		if r.failed || r.ratio <= 0 {
			t.Errorf("row = %v, want a successful run with a positive ratio", r.cells())
		}
	}
}
