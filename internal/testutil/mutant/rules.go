// SPDX-License-Identifier: Apache-2.0

// Package mutant lists the rules that correctness rests on, and lets a test switch one off to show that its absence is
// noticed. A program with one rule off is a mutant.
//
// The product has no switches. They are patches in the folder rules, which a build overlay adds, all at once. The
// environment variable LAB_MUTANT then names the rule that is off. A rule is a paragraph:
//
//	rule TakeNeedsMajority: Take needs the votes of a majority.
//	test internal/app/node TestTakePartitioned
//	file internal/regions/lease/vote.go
//	  func (t *Tally) Need() int {
//	+ if OFF {
//	+ 	return 1
//	+ }
//
// The second line names the test that fails without the rule, with any flags. "schedule FLAVOUR" in its place says that
// a saved plan of package sim does; the flavour, if any, narrows the search for a new plan.
//
// Each line "file" begins a hunk, with lines marked as in a diff. Its unmarked and removed lines must stand once
// in the file. Indentation and blank lines do not count. OFF is true while the rule is off.
//
// These commands run all mutants, and one:
//
//	LATERAL_FULL=1 go test -tags ci ./internal/testutil/sim ./internal/regions/exact/consensus -run '^TestMutants'
//	LATERAL_FULL=1 go test -tags ci ./internal/testutil/sim -run TestMutants/VoteBinds
package mutant

import (
	"embed"
	"fmt"
	"io/fs"
	"strings"
	"testing"
)

// Env is the environment variable that names the rule to switch off.
const Env = "LAB_MUTANT"

// A Rule is something that the code must do.
type Rule struct {
	Name    string
	Package string // of its test, from the top of the repository; "" if a schedule notices its absence
	Command string // the name of the test function, and any flags for it
	Flavour string // of that schedule; "" is any
	hunks   []hunk
}

// A hunk is one place of a rule's switch.
type hunk struct {
	file  string
	lines []string // each begins with ' ', '-' or '+'
}

//go:embed rules/*.txt
var files embed.FS

// Rules returns all rules.
func Rules(t testing.TB) (rules []Rule) {
	t.Helper()
	names, err := fs.Glob(files, "rules/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		text, err := files.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for paragraph := range strings.SplitSeq(strings.ReplaceAll(string(text), "\r", ""), "\n\n") {
			rule, err := parseRule(paragraph)
			if err != nil {
				t.Fatalf("%s: %v in\n%s", name, err, paragraph)
			}
			rules = append(rules, rule)
		}
	}
	return rules
}

func parseRule(paragraph string) (r Rule, err error) {
	hasJudge := false
	for line := range strings.SplitSeq(strings.TrimSpace(paragraph), "\n") {
		word, rest, _ := strings.Cut(line, " ")
		switch {
		case word == "rule":
			r.Name, _, _ = strings.Cut(rest, ":")
		case word == "test":
			r.Package, r.Command, hasJudge = strings.Cut(rest, " ")
		case word == "schedule":
			r.Flavour, hasJudge = rest, true
		case word == "file":
			r.hunks = append(r.hunks, hunk{file: rest})
		case len(r.hunks) > 0 && line != "" && len(word) <= 1 && strings.Contains(" -+", line[:1]):
			h := &r.hunks[len(r.hunks)-1]
			h.lines = append(h.lines, line)
		default:
			return r, fmt.Errorf("the line %q is unknown", line)
		}
	}
	if r.Name == "" || !hasJudge || len(r.hunks) == 0 {
		return r, fmt.Errorf("a name, a test or a hunk is missing")
	}
	return r, nil
}
