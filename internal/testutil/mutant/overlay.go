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

// Sources returns the files with switches, by their absolute paths, for lab.Overlay.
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
	texts := map[string]string{}
	for path, s := range patched {
		texts[path] = s.String()
		declaration := fmt.Sprintf("%s\nimport \"os\"\nvar ruleThatIsOff = os.Getenv(%q)\n", packageClause.FindString(texts[path]), Env)
		texts[filepath.Join(filepath.Dir(path), "mutant_switch.go")] = declaration
	}
	return texts
}

var packageClause = regexp.MustCompile(`(?m)^package \w+`)

// A source is a file with the changes of its hunks. Each hunk is found in the original, so their order does not matter.
type source struct {
	lines    []string
	removed  map[int]bool
	inserted map[int][]string // before the line with that index
}

func newSource(text string) *source {
	return &source{lines: strings.Split(text, "\n"), removed: map[int]bool{}, inserted: map[int][]string{}}
}

func (s *source) apply(h hunk, rule string) error {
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

// find returns the indexes of the lines of each occurrence.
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
