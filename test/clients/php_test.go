// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// phpLeft lists the expected failures in phpredis' test class Redis, by the feature that they need.
var phpLeft = []struct{ why, tests string }{
	{"OBJECT ENCODING has one answer for each type", "Object"},
}

// phpSuite returns the directory of phpredis' own tests. It uses $LATERAL_CHECKOUTS/phpredis if that
// exists, and otherwise downloads Debian's source package. To create the checkout, run
//
//	apt-get source php-redis
//
// with deb-src enabled, and move redis-VERSION to $LATERAL_CHECKOUTS/phpredis.
func phpSuite(t *testing.T) string {
	t.Helper()
	checkout := filepath.Join(lab.Checkouts(t), "phpredis", "tests")
	if _, err := os.Stat(checkout); err == nil {
		return checkout
	}
	version, err := exec.Command("php", "-r", "echo phpversion('redis');").Output()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for _, sub := range []string{"parts", "lists/partial", "cache/archives/partial"} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	// Derive deb-src entries from the machine's APT sources, in both file formats. Use separate lists and a
	// separate cache, so that the machine stays unchanged.
	script := `cd parts
for f in /etc/apt/sources.list.d/debian.sources; do [ ! -e $f ] || sed 's/^Types: *deb\( deb-src\)\? *$/Types: deb-src/' $f > debian.sources; done
for f in /etc/apt/sources.list; do [ ! -e $f ] || sed -n 's/^deb /deb-src /p' $f > debian.list; done
cd ..
o="-q -o Dir::Etc::sourcelist=/dev/null -o Dir::Etc::sourceparts=$PWD/parts -o Dir::State::lists=$PWD/lists -o Dir::Cache=$PWD/cache"
apt-get $o update && apt-get $o source --download-only php-redis && tar xf php-redis_*.orig.tar.xz`
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		lab.Missing(t, fmt.Sprintf("needs the source of php-redis from Debian, or a checkout (see phpSuite): %v: %.500s", err, out))
	}
	return filepath.Join(dir, "redis-"+string(version), "tests")
}

// A phpRun collects the results of phpredis' tests.
type phpRun struct {
	s       *site
	program string
	dir     string

	mu sync.Mutex
	of map[string][]string // test names by result: "passed", "skipped" or "failed"
}

func (r *phpRun) names() []string {
	return strings.Fields(r.s.output(exec.Command("php", r.program, r.dir)))
}

// try runs one test on the first host. Each test gets its own process, because some tests hang.
func (r *phpRun) try(name string) {
	cmd := r.s.a.Command("timeout", "20", "php", r.program, r.dir, "127.0.0.1", "6379", name)
	cmd.Env = append(os.Environ(), "TEST_PHP_ARGS=-d error_reporting=1")
	out, _ := cmd.CombinedOutput() // the output reports failures
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	word, why, _ := strings.Cut(lines[len(lines)-1], " ")
	if word != "passed" && word != "skipped" {
		word = "failed"
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.of[word] = append(r.of[word], name)
	if word == "failed" {
		r.s.t.Logf("%s: %.300s", name, why)
	}
}

// phpredis' own tests of sessions and session locks must all pass. In its class Redis, only the tests in
// phpLeft may fail.
func TestSuitePHPRedis(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	needPHP(t)
	r := &phpRun{program: source(t, "php/suite.php"), dir: phpSuite(t), of: map[string][]string{}}
	r.s = newSite(t)
	isSession := func(name string) bool { return strings.HasPrefix(name, "testSession_") }
	names := r.names()
	var group sync.WaitGroup
	turns := make(chan bool, 8)
	for _, name := range names {
		if isSession(name) {
			group.Go(func() {
				turns <- true
				r.try(name)
				<-turns
			})
		}
	}
	group.Wait()
	for range 3 { // retry failures, because these tests time lock waits and the machine may be busy
		late := r.of["failed"]
		r.of["failed"] = nil
		for _, name := range late {
			r.try(name)
		}
	}
	if len(r.of["passed"]) != 23 || len(r.of["failed"]) > 0 {
		t.Errorf("of sessions %d have passed, want 23; failed: %v", len(r.of["passed"]), r.of["failed"])
	}
	if !lab.Exhaustive() {
		return
	}
	for _, name := range names {
		if !isSession(name) {
			r.try(name)
		}
	}
	left := map[string]string{}
	for _, l := range phpLeft {
		for name := range strings.FieldsSeq(l.tests) {
			left["test"+name] = l.why
		}
	}
	for _, name := range r.of["failed"] {
		if left[name] == "" && left["test"+strings.TrimPrefix(name, "tests")] == "" {
			t.Errorf("%s has failed, and nothing says why that is intended", name)
		}
	}
	for name, why := range left {
		if slices.Contains(r.of["passed"], name) {
			t.Errorf("%s passes: phpLeft says it cannot (%s)", name, why)
		}
	}
	t.Logf("%d passed, %d skipped, %d failed", len(r.of["passed"]), len(r.of["skipped"]), len(r.of["failed"]))
}
