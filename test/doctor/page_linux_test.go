// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"lateral/internal/ops/doctor"
)

var rewrite = flag.Bool("update", false, "write what the doctor prints into testdata/findings.txt and docs/reference/doctor.md")

// A trapPage collects the doctor's output for each injected fault, for comparison with the golden blocks marked <!-- doctor: NAME -->.
// The -update flag rewrites those blocks.
type trapPage struct {
	mu   sync.Mutex        // guards said
	said map[string]string // the doctor's output, by fault name
}

func (p *trapPage) say(name, text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.said[name] = text
}

var pageLock sync.Mutex // two tests write blocks of one file

// The names of the golden blocks for lateral doctor --cluster.
const (
	clusterBlock   = "one way of multicast, one way of TCP"
	otherwiseBlock = "an MTU, a clock and a region"
	narrowBlock    = "a switch that takes less"
)

var trapBlocks = regexp.MustCompile("(?s)<!-- doctor: ([^\n]*) -->\n```text\n(.*?)```\n")

const golden = "testdata/findings.txt"

// offer records the doctor's output, and returns an error if it differs from the golden file. Callers then retry,
// because measurements vary on a busy machine.
func (p *trapPage) offer(name, text string) error {
	p.say(name, text)
	if *rewrite {
		return nil
	}
	b, err := os.ReadFile(golden)
	for _, m := range trapBlocks.FindAllStringSubmatch(string(b), -1) {
		if m[1] == name && m[2] != text {
			return fmt.Errorf("%s, %s, has\n%sand the doctor says\n%s(-update writes it)", golden, name, m[2], text)
		}
	}
	return err
}

// compare checks the collected output against the golden file, which needs a block for each fault, and against the manual's examples.
func (p *trapPage) compare(t *testing.T) {
	t.Helper()
	there := p.compareFile(t, golden)
	for name := range p.said {
		if !there[name] {
			t.Errorf("%s has no block <!-- doctor: %s -->", golden, name)
		}
	}
	p.compareFile(t, filepath.Join("..", "..", "docs", "reference", "doctor.md"))
}

// compareFile compares a file's golden blocks with the doctor's output, and returns the names of the blocks.
func (p *trapPage) compareFile(t *testing.T, path string) map[string]bool {
	t.Helper()
	pageLock.Lock()
	defer pageLock.Unlock()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	there := map[string]bool{}
	text := trapBlocks.ReplaceAllStringFunc(string(b), func(block string) string {
		m := trapBlocks.FindStringSubmatch(block)
		there[m[1]] = true
		said, ok := p.said[m[1]]
		switch {
		case !ok && !slices.ContainsFunc(traps, func(x trap) bool { return x.name == m[1] }) && m[1] != clusterBlock && m[1] != otherwiseBlock && m[1] != narrowBlock:
			t.Errorf("%s has %q, which is no trap", path, m[1])
		case ok && said != m[2] && !*rewrite:
			t.Errorf("%s, %s, has\n%sand the doctor says\n%s(go test -tags ci -run 'Traps|ClusterDoctor' -update writes it)", path, m[1], m[2], said)
		case ok:
			return fmt.Sprintf("<!-- doctor: %s -->\n```text\n%s```\n", m[1], said)
		}
		return block
	})
	if *rewrite && text != string(b) {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return there
}

// printed is a finding as the doctor prints it, without tables.
func printed(f doctor.Finding) string {
	f.Details = nil
	text := text(doctor.Report{Findings: []doctor.Finding{f}})
	return text[:strings.LastIndex(strings.TrimSuffix(text, "\n"), "\n")+1] // drop the summary line
}
