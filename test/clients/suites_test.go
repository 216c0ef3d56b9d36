// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// suite copies a Go client's module, adds add as a test file unless it is empty, and compiles the module's
// tests. It returns the test binary and the copy's directory.
func (s *site) suite(module, add string) (bin, dir string) {
	s.t.Helper()
	list := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", module)
	list.Dir = "go"
	from := strings.TrimSpace(s.output(list))
	dir = filepath.Join(s.t.TempDir(), "module")
	if err := os.CopyFS(dir, os.DirFS(from)); err != nil {
		s.t.Fatal(err)
	}
	if add != "" {
		write(s.t, filepath.Join(dir, "lateral_test.go"), add)
	}
	bin = filepath.Join(s.t.TempDir(), "suite")
	build := exec.Command("go", "test", "-c", "-o", bin, ".")
	build.Dir = dir
	s.output(build)
	return bin, dir
}

// These specs of go-redis are expected to fail, in addition to the specs of unsupported commands.
var intended = []struct{ spec, why string }{
	{"should Wait(AOF| with a sub-millisecond timeout)?$", "expects that there are no replicas; peers are some"},
	{"Command Tips", "COMMAND tells less"},
	{"big message payload", racySpec},
	{"should fail module loadex", "expects the error of a server that has modules"},
}

// racySpec marks an expected failure that depends on timing, so the spec is also allowed to pass.
const racySpec = "publishes before its subscription is confirmed: a server with one thread forgives it"

var notThere = regexp.MustCompile(`unknown (sub)?command`)

// go-redis's own specs must pass, except for unsupported commands and intended differences.
func TestSuiteGoRedis(t *testing.T) {
	lab.Long(t)
	lab.Heavy(t)
	s := newSite(t)
	bin, dir := s.suite("github.com/redis/go-redis/v9", "")
	report := filepath.Join(t.TempDir(), "report.json")
	args := []string{"RE_CLUSTER=true", "REDIS_VERSION=7.0", bin, "-test.run=^TestGinkgoSuite$", "-ginkgo.skip=Cluster|Ring |Sentinel", "-ginkgo.json-report=" + report}
	for _, f := range []string{"commands", "pubsub", "tx", "pipeline", "redis", "iterator", "csc_e2e"} {
		args = append(args, "-ginkgo.focus-file=/"+f+"_test.go")
	}
	cmd := s.a.Command("env", args...)
	cmd.Dir = dir
	out, _ := cmd.CombinedOutput() // some specs fail, and the report lists them
	text, err := os.ReadFile(report)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var suites []struct {
		SpecReports []struct {
			ContainerHierarchyTexts           []string
			LeafNodeType, LeafNodeText, State string
			Failure                           struct{ Message string }
		}
	}
	if err := json.Unmarshal(text, &suites); err != nil || len(suites) != 1 {
		t.Fatal(err)
	}
	counts := map[string]int{}
	for _, r := range suites[0].SpecReports {
		if r.LeafNodeType != "It" {
			continue
		}
		name := strings.Join(append(r.ContainerHierarchyTexts, r.LeafNodeText), " ")
		why := r.State
		if r.State != "passed" && r.State != "skipped" {
			if why = reason(name, r.Failure.Message); why == "" {
				t.Errorf("%s: %s: %.500s", name, r.State, r.Failure.Message)
			}
		}
		if r.State == "passed" && !slices.Contains([]string{"", racySpec}, reason(name, "")) {
			t.Errorf("%s passes, but is listed as failing (%s)", name, reason(name, ""))
		}
		counts[why]++
	}
	for why, n := range counts {
		t.Logf("%4d %s", n, why)
	}
	for _, d := range intended {
		if counts[d.why] == 0 && d.why != racySpec {
			t.Errorf("no spec that matches %q fails, but it is listed as one that does (%s)", d.spec, d.why)
		}
	}
	if counts["passed"] < 439 {
		t.Errorf("%d specs passed; want 439, and the racy one may add to them", counts["passed"])
	}
}

func reason(spec, message string) string {
	if notThere.MatchString(message) {
		return "of a command that is not there"
	}
	for _, d := range intended {
		if ok, _ := regexp.MatchString(d.spec, spec); ok {
			return d.why
		}
	}
	return ""
}

// valkeyTests runs valkey-go's end-to-end functions as separate tests. It omits the functions for sorted sets,
// streams and sharded channels.
const valkeyTests = `package valkey

import (
	"testing"
	"time"
)

func TestOnLateral(t *testing.T) {
	for name, f := range map[string]func(*testing.T, Client){
		"SETGETCSC": testSETGETCSC, "MultiSETGETCSC": testMultiSETGETCSC, "MultiSETGETCSCHelpers": testMultiSETGETCSCHelpers,
		"MultiExec": testMultiExec, "PubSub": testPubSub, "Flush": testFlush,
	} {
		t.Run(name, func(t *testing.T) {
			c, err := NewClient(ClientOption{InitAddress: []string{"127.0.0.1:6379"}, ConnWriteTimeout: 3 * time.Minute, PipelineMultiplex: 1})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			run(t, c, f)
		})
	}
}
`

// A selection of valkey-go's own end-to-end tests, including those of client-side caching, must pass
// against Lateral.
func TestSuiteValkeyGo(t *testing.T) {
	lab.Long(t)
	lab.Heavy(t)
	s := newSite(t)
	bin, dir := s.suite("github.com/valkey-io/valkey-go", valkeyTests)
	cmd := s.a.Command(bin, "-test.v", "-test.run=^(TestOnLateral|TestNegative.*)$")
	cmd.Dir = dir
	if out := s.output(cmd); strings.Count(out, "\n    --- PASS") != 6 || strings.Count(out, "\n--- PASS") != 4 {
		t.Errorf("not all have passed:\n%s", out)
	}
}
