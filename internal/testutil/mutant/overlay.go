// SPDX-License-Identifier: Apache-2.0

package mutant

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// Sources applies the patches of all rules and returns the resulting files, by absolute path, for
// lab.Overlay.
func Sources(t testing.TB) map[string]string {
	t.Helper()
	root := lab.Root(t)
	patched := map[string]*source{}
	for _, rule := range Rules(t) {
		for _, h := range rule.hunks {
			path := filepath.Join(root, h.file)
			if patched[path] == nil {
				text, err := os.ReadFile(path)
				if err != nil {
					t.Fatalf("%s: %v", rule.Name, err)
				}
				patched[path] = newSource(string(text))
			}
			if err := patched[path].apply(h, rule.Name); err != nil {
				t.Fatalf("%s: %s: %v. If the code has changed, change the rule in internal/testutil/mutant/rules.", rule.Name, h.file, err)
			}
		}
	}
	// Add a file to each patched package that declares the variable which the patches test.
	texts := map[string]string{}
	for path, s := range patched {
		texts[path] = s.String()
		declaration := fmt.Sprintf("%s\nimport \"os\"\nvar ruleThatIsOff = os.Getenv(%q)\n", packageClause.FindString(texts[path]), Env)
		texts[filepath.Join(filepath.Dir(path), "mutant_switch.go")] = declaration
	}
	return texts
}

var packageClause = regexp.MustCompile(`(?m)^package \w+`)

// A source is a Go file together with the edits that hunks make to it. Every hunk is matched
// against the original lines, so the order of the hunks does not matter.
type source struct {
	lines    []string
	removed  map[int]bool
	inserted map[int][]string // new lines to insert before the original line with that index
}

func newSource(text string) *source {
	return &source{lines: strings.Split(text, "\n"), removed: map[int]bool{}, inserted: map[int][]string{}}
}

// apply records the edits of a hunk, and replaces OFF with a check of whether the named rule is
// switched off.
func (s *source) apply(h hunk, rule string) error {
	// Locate the hunk by its context lines and removed lines, which must occur exactly once.
	var old []string
	for _, line := range h.lines {
		if line[0] != '+' {
			old = append(old, strings.TrimSpace(line[1:]))
		}
	}
	found := s.find(old)
	if len(found) != 1 {
		return fmt.Errorf("%q stands there %d times, not once", old, len(found))
	}
	// Walk through the hunk. indexes holds the original lines not yet consumed, and next is the
	// position for added lines.
	indexes := found[0]
	next := indexes[0]
	for _, line := range h.lines {
		if line[0] == '+' {
			s.inserted[next] = append(s.inserted[next], strings.ReplaceAll(line[1:], "OFF", "(ruleThatIsOff == "+strconv.Quote(rule)+")"))
			continue
		}
		if line[0] == '-' && s.removed[indexes[0]] {
			return fmt.Errorf("another rule replaces %q too", line[1:])
		}
		s.removed[indexes[0]] = s.removed[indexes[0]] || line[0] == '-'
		next, indexes = indexes[0]+1, indexes[1:]
	}
	return nil
}

// find returns, for each occurrence of the given lines, their indexes in the file. It ignores
// indentation and blank lines.
func (s *source) find(lines []string) (found [][]int) {
	var indexes []int
	var code []string
	for i, line := range s.lines {
		if strings.TrimSpace(line) != "" {
			indexes, code = append(indexes, i), append(code, strings.TrimSpace(line))
		}
	}
	for i := 0; len(lines) > 0 && i+len(lines) <= len(code); i++ {
		if slices.Equal(code[i:i+len(lines)], lines) {
			found = append(found, indexes[i:i+len(lines)])
		}
	}
	return found
}

func (s *source) String() string {
	var lines []string
	for i, line := range s.lines {
		lines = append(lines, s.inserted[i]...)
		if !s.removed[i] {
			lines = append(lines, line)
		}
	}
	return strings.Join(append(lines, s.inserted[len(s.lines)]...), "\n")
}
