// SPDX-License-Identifier: Apache-2.0

package resp

import (
	stdflag "flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var update = stdflag.Bool("update", false, "write the table of commands into docs/resp.md")

// DocsPath is the page with the generated tables.
const DocsPath = "../../docs/resp.md"

// InDocs expects a text after a mark in the documentation, up to "<!-- end -->"; with -update
// it writes it there.
func InDocs(t *testing.T, mark, text string) {
	t.Helper()
	begin, end := "<!-- "+mark+" -->\n", "<!-- end -->"
	b, err := os.ReadFile(DocsPath)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, ok := strings.Cut(string(b), begin)
	_, tail, ok2 := strings.Cut(rest, end)
	if !ok || !ok2 {
		t.Fatalf("%s has no place for %s", DocsPath, mark)
	}
	want := head + begin + "\n" + text + "\n" + end + tail
	if *update {
		if err := os.WriteFile(DocsPath, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if want != string(b) {
		t.Errorf("what %s says of %s is not what the code has: run go test ./internal/resp -update and read the difference", DocsPath, mark)
	}
}

// The documentation has the current table of commands.
func TestTableInDocs(t *testing.T) {
	table := "| Group | Commands |\n|---|---|\n"
	for _, g := range groups {
		var names []string
		for _, c := range g.commands {
			names = append(names, c.name)
			if sub := c.subcommands(); sub != nil {
				names = append(names, "("+strings.Join(sub, ", ")+")")
			}
		}
		table += fmt.Sprintf("| %s | %s |\n", g.name, strings.Join(names, " "))
	}
	InDocs(t, "commands", table)
}

// Rows of the table are complete, and their keys are at the positions that the usage text has.
func TestTable(t *testing.T) {
	seen := map[string]bool{}
	for _, g := range groups {
		for i := range g.commands {
			c := &g.commands[i]
			if seen[c.name] || c.name != strings.ToUpper(c.name) || len(c.name) > maxCommandName || c.run == nil || c.does == "" || c.arity == 0 {
				t.Errorf("row %s is not whole", c.name)
			}
			seen[c.name] = true
			if c.flags&moreKeys == 0 && ((c.first == 0) != (c.step == 0) || c.flags&(reads|tracked) != 0 && c.first == 0) {
				t.Errorf("%s: keys from %d by %d", c.name, c.first, c.step)
			}
			if c.flags&write != 0 && c.flags&(gated|alone) == 0 || c.flags&readonly != 0 && c.flags&write != 0 {
				t.Errorf("%s: flags %b", c.name, c.flags)
			}
		}
	}
}
