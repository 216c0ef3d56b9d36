// SPDX-License-Identifier: Apache-2.0

//go:build ci

package preflight

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

var environments = []struct {
	text    string
	want    map[string]string
	skipped []int
}{
	{"# A=1\n; B=2\n\n  C = 3  \nC=4", map[string]string{"C": "4"}, nil},
	{"A=1\r\nB=two words \r\n", map[string]string{"A": "1", "B": "two words"}, nil},
	{"A=1 # no comment\nB=it's \"x\"\nC=", map[string]string{"A": "1 # no comment", "B": `it's "x"`, "C": ""}, nil},
	{"A=one \\\n  two\\ \nB=a\\\\b\\c", map[string]string{"A": "one   two ", "B": `a\bc`}, nil},
	{"A='x\n\\y' \"z\"\nB=\"\\$\\\"\\n\\\n.\"", map[string]string{"A": "x\n\\yz", "B": `$"\n.`}, nil},
	{"--port 1\nexport A='x\ny'\nB=1\n\ufeffC=2\n=3", map[string]string{"B": "1"}, []int{1, 2, 5, 6}},
	{"A=\"open", map[string]string{"A": "open"}, nil},
}

// systemd has no comments after a value, so config check warns about them. A quoted # is no comment.
func TestTrailingCommentsAreFound(t *testing.T) {
	const text = "A=2G # note\n# B=1 # note\nC=pass#word\nD='a # b'\nE=\"a\" # note\nF=#a\nG= # none\r\nH=a\t#note\nI=a\\ #b\n"
	if _, _, got := parseEnvironment(text); !slices.Equal(got, []int{1, 5, 7, 8}) {
		t.Errorf("lines with a trailing comment = %v, want 1, 5, 7 and 8", got)
	}
}

func TestParseEnvironment(t *testing.T) {
	for _, c := range environments {
		got, skipped, _ := parseEnvironment(c.text)
		if !maps.Equal(got, c.want) || !slices.Equal(skipped, c.skipped) {
			t.Errorf("%q: %q, skipped %v; want %q, %v", c.text, got, skipped, c.want, c.skipped)
		}
	}
}

func TestSplitWords(t *testing.T) {
	got := splitWords(` --a  "b c"d '' e\ f 'g"h' "open`)
	if want := []string{"--a", "b cd", "", "e f", `g"h`, "open"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// FuzzEnvironment checks that parseEnvironment and splitWords never panic, and that both return a double-quoted value
// unchanged.
func FuzzEnvironment(f *testing.F) {
	for _, c := range environments {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		parseEnvironment(text)
		splitWords(text)
		quoted := `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text) + `"`
		if got, _, _ := parseEnvironment("A=" + quoted + "\n"); got["A"] != text {
			t.Errorf("the variable is %q, want %q", got["A"], text)
		}
		if got := splitWords(quoted); !slices.Equal(got, []string{text}) {
			t.Errorf("the words are %q, want only %q", got, text)
		}
	})
}
