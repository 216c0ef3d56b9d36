// SPDX-License-Identifier: Apache-2.0

//go:build ci

package valkey

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A difference is one line of testdata/differences.txt.
type difference struct {
	reason, unit string
	pattern      *regexp.Regexp
	skip, used   bool
}

type differences []difference

var differenceLine = regexp.MustCompile(`^(fail|skip|paired|skip-paired) +(\S+) +(.+)$`)

func readDifferences(t *testing.T, paired bool) (all differences) {
	text, err := os.ReadFile("testdata/differences.txt")
	if err != nil {
		t.Fatal(err)
	}
	reason := ""
	for line := range strings.SplitSeq(string(text), "\n") {
		switch m := differenceLine.FindStringSubmatch(line); {
		case line == "" || line[0] == '#':
		case line[0] == '[':
			reason = strings.Trim(line, "[]")
		case m == nil || reason == "":
			t.Fatalf("differences.txt: cannot read %q", line)
		case strings.HasSuffix(m[1], "paired") && !paired:
		default:
			all = append(all, difference{reason: reason, skip: strings.HasPrefix(m[1], "skip"), unit: m[2], pattern: regexp.MustCompile(m[3])})
		}
	}
	return all
}

// wholeUnits lists the test files to which the "*" lines of differences.txt do not apply.
// Their corruption and fuzz tests use only ordinary commands, so they must pass.
var wholeUnits = []string{"hyperloglog", "geo"}

// of returns a copy of the known differences that apply to one test file of Valkey's suite.
func (ds differences) of(unit string) differences {
	whole := slices.Contains(wholeUnits, unit)
	return slices.DeleteFunc(slices.Clone(ds), func(d difference) bool { return d.unit != unit && (d.unit != "*" || whole) })
}

// find returns the first known difference whose pattern matches the test's name, or nil.
func (ds differences) find(test string) *difference {
	for i := range ds {
		if ds[i].pattern.MatchString(test) {
			return &ds[i]
		}
	}
	return nil
}

// A tally counts the tests of all units by result.
type tally struct {
	mu sync.Mutex
	n  map[string]int
}

func (t *tally) add(result string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.n[result]++
}

func (t *tally) String() (s string) {
	for _, result := range slices.Sorted(maps.Keys(t.n)) {
		s += fmt.Sprintf("\n%5d %s", t.n[result], result)
	}
	return s
}
