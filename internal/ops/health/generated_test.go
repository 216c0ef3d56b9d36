// SPDX-License-Identifier: Apache-2.0

package health

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

var update = flag.Bool("update", false, "write the alerts and the manual's table of codes")

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o666); err != nil {
		t.Fatal(err)
	}
}

// generated checks that the part of a file that matches pattern equals want. With -update, it rewrites that
// part instead.
func generated(t *testing.T, path, pattern, want string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	part := regexp.MustCompile(pattern)
	if *update {
		write(t, path, part.ReplaceAllLiteralString(string(text), want))
	} else if string(part.Find(text)) != want {
		t.Errorf("%s differs from the table: go test ./internal/ops/health -update", path)
	}
}

func TestAlertsFile(t *testing.T) {
	generated(t, "../../../contrib/prometheus/alerts.yml", `(?s).+`, rulesFile(Conditions))
}

func TestCodesInManual(t *testing.T) {
	codes := map[bool][]string{} // keyed by whether the code makes lateral status fail
	for _, c := range Conditions {
		codes[c.Fails()] = append(codes[c.Fails()], c.Code)
	}
	const head = "| `lateral status` | codes |\n|---|---|\n"
	cell := func(fails bool) string { return strings.Join(slices.Sorted(slices.Values(codes[fails])), ", ") }
	generated(t, "../../../docs/reference/metrics.md", regexp.QuoteMeta(head)+`(\|.*\n)*`, head+fmt.Sprintf("| fails | %s |\n| passes | %s |\n", cell(true), cell(false)))
}

// The alert derived for a new condition fires in Prometheus after its delay, and resolves with the problem.
func TestNewConditionHasAlert(t *testing.T) {
	tool, err := exec.LookPath("promtool")
	if err != nil {
		lab.Missing(t, "needs promtool (Debian: package prometheus)")
	}
	dir := t.TempDir()
	write(t, filepath.Join(dir, "alerts.yml"), rulesFile([]*Condition{{Code: "stray-key", Level: Failure, Delay: 2 * time.Minute,
		Headline: "Stray key", Why: "it is a test", Remedy: "empty {subject}"}}))
	write(t, filepath.Join(dir, "test.yml"), `
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'lateral_health_problems{instance="a",code="stray-key"}', values: '0 1 1 1 0'}
      - {series: 'lateral_health_problems{instance="a",code="down"}', values: '1x4'}
    alert_rule_test:
      - {alertname: LateralStrayKey, eval_time: 2m}
      - {alertname: LateralStrayKey, eval_time: 4m}
      - alertname: LateralStrayKey
        eval_time: 3m
        exp_alerts:
          - exp_labels: {instance: a, code: stray-key, severity: critical}
            exp_annotations:
              summary: "a: Stray key"
              description: "lateral status has the details. Why it matters: it is a test. What to do: empty NAME."
`)
	if out, err := exec.Command(tool, "test", "rules", filepath.Join(dir, "test.yml")).CombinedOutput(); err != nil {
		t.Errorf("promtool test rules: %v\n%s", err, out)
	}
}
