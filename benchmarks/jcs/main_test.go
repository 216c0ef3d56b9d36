// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/testutil/lab"
)

// TestMain runs the benchmark program instead of the tests if lab.Child is set. The benchmark starts
// its child processes from its own executable.
func TestMain(m *testing.M) {
	if os.Getenv(lab.Child) != "" {
		main()
		return
	}
	goleak.VerifyTestMain(m)
}

// smoke runs the compare scenario with tiny counts. It fails the test if the report has notes about
// problems.
func smoke(t *testing.T, args ...string) report {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), harness.Self, append([]string{"compare", "-smoke", "-json"}, args...)...)
	cmd.Env = append(os.Environ(), lab.Child+"=1", "TMPDIR="+t.TempDir())
	var errs strings.Builder
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("compare -smoke failed: %v\n%s", err, errs.String())
	}
	var r report
	if err := json.Unmarshal(out, &r); err != nil {
		t.Fatalf("%v in %s", err, out)
	}
	if len(r.Notes) > 0 {
		t.Errorf("report has notes, want none: %s\n%s", strings.Join(r.Notes, "\n"), errs.String())
	}
	return r
}

// wants checks engine e's machine-independent figures against want, and checks that its main timings
// were measured.
func (r *report) wants(t *testing.T, e string, want map[string]float64) {
	t.Helper()
	for id, v := range want {
		if got := harness.Median(r.Figures[id][e]); got != v {
			t.Errorf("%s of %s is %v, want %v", id, e, got, v)
		}
	}
	for _, id := range []string{"put1-100", "all8-1024", "get1", "fresh50"} {
		if got := harness.Median(r.Figures[id][e]); !finite(got) || got <= 0 {
			t.Errorf("%s of %s = %v, want a finite positive number", id, e, got)
		}
	}
}

var nothingLost = map[string]float64{"lost1-100": 0, "lost8-100": 0, "lost8-1024": 0, "unseen": 0, "unready": 0}

// Every part of the benchmark runs for the systems that have a Go driver.
func TestSmoke(t *testing.T) {
	lab.Long(t)
	if _, err := exec.LookPath("redis-server"); err != nil {
		lab.Missing(t, "needs redis-server in PATH")
	}
	if !privateNetwork() {
		lab.Missing(t, "needs root and ip for a network of its own")
	}
	r := smoke(t, "-only", "lateral,lateral-default,lateral-invalidate,lateral-invalidate-default,lateral-strict,redis")
	for _, e := range []string{"lateral", "lateral-default", "lateral-invalidate", "lateral-invalidate-default", "lateral-strict", "redis"} {
		r.wants(t, e, nothingLost)
		r.wants(t, e, map[string]float64{"diverged": 0, "splitlost": 0})
		if got := harness.Median(r.Figures["heal"][e]); !finite(got) {
			t.Errorf("%s never healed", e)
		}
		if got := harness.Median(r.Figures["splitlongest"][e]); !finite(got) || got <= 0 {
			t.Errorf("splitlongest of %s = %v, want a finite positive number", e, got)
		}
	}
	r.wants(t, "lateral", map[string]float64{"acklost": 0, "lacks": 0})
	r.wants(t, "lateral-strict", map[string]float64{"stale": 0})
	// During a partition, clients on the disconnected host are served by Lateral, but not by Redis.
	r.wants(t, "redis", map[string]float64{"splitserved": 0})
	r.wants(t, "lateral", map[string]float64{"splitserved": 1, "spliterrors": 0})
}

// The benchmark runs with the Java driver. By default this covers one Hazelcast and one Infinispan
// setup, which no other test runs. An exhaustive run covers every Java system and every part.
func TestSmokeJava(t *testing.T) {
	lab.Long(t) // mvn fetches 60 MB, and JVMs take half a minute of CPU
	for _, tool := range []string{"java", "javac", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			lab.Missing(t, "needs "+tool+" in PATH")
		}
	}
	args := []string{"-only", "hz-near,ispn-replicated", "-parts", "rounds"}
	if lab.Exhaustive() {
		args = []string{"-only", strings.Join(shorts(slices.DeleteFunc(slices.Clone(engines), func(e *engine) bool { return !e.java })), ",")}
	}
	r := smoke(t, args...)
	for _, e := range strings.Split(args[1], ",") {
		r.wants(t, e, nothingLost)
	}
}

// The Go and Java drivers implement exactly the requests that protocol.go lists.
func TestDriversImplementTheSameRequests(t *testing.T) {
	find := func(path, pattern string) []string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		var words []string
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
			words = append(words, m[1])
		}
		slices.Sort(words)
		return words
	}
	list := find("protocol.go", `(?m)^//\t([a-z]+) .*→`)
	for _, path := range []string{"driver.go", filepath.Join("java", "src", "peers", "Driver.java")} {
		if got := find(path, `case "([a-z]+)":`); !slices.Equal(got, list) || len(list) == 0 {
			t.Errorf("%s answers %s; protocol.go lists %s", path, strings.Join(got, " "), strings.Join(list, " "))
		}
	}
}
