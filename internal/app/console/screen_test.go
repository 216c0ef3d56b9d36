// SPDX-License-Identifier: Apache-2.0

package console

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

// TestTable checks that columns stay aligned with non-ASCII text, empty cells and colours.
func TestTable(t *testing.T) {
	tab := &Table{Head: []string{"name", "n", "last"}, Right: map[int]bool{1: true}}
	tab.Add(Cell{"größe", Red}, 7, "x")
	tab.Add("", 1234, Cell{"", Green})
	var plain, painted bytes.Buffer
	(&Screen{Writer: &plain}).Table("  ", tab)
	if want := "  name      n  last\n  größe     7  x\n  -      1234  -\n"; plain.String() != want {
		t.Errorf("got\n%swant\n%s", plain.String(), want)
	}
	(&Screen{Writer: &painted, Colours: true}).Table("  ", tab)
	bare := painted.String()
	for _, c := range []string{"\x1b[31m", "\x1b[32m", "\x1b[2m", "\x1b[0m"} {
		if !strings.Contains(bare, c) {
			t.Errorf("painted without %q", c)
		}
		bare = strings.ReplaceAll(bare, c, "")
	}
	if strings.TrimRight(bare, " ") != plain.String() {
		t.Errorf("colours change the alignment:\n%s", bare)
	}
}

// TestNoTerminal checks that output to a file has no colours and no in-place progress updates.
func TestNoTerminal(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	s := NewScreen(f)
	if s.Terminal || s.Colours || s.Paint(Red, "x") != "x" {
		t.Errorf("a file is taken for a terminal: %+v", s)
	}
	var b bytes.Buffer
	p := &Progress{Screen: &Screen{Writer: &b}}
	for _, text := range []string{"1 of 2", "1 of 2", "2 of 2"} {
		p.Say(text)
	}
	p.End()
	if b.String() != "1 of 2\n2 of 2\n" {
		t.Errorf("progress: %q, want each distinct step on its own line", b.String())
	}
}

func TestBytesText(t *testing.T) {
	for n, want := range map[int64]string{0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 64 << 20: "64.0 MiB", 5 << 40: "5.0 TiB", 1 << 62: "4194304.0 TiB"} {
		if got := Bytes(n); got != want {
			t.Errorf("%d: %s, want %s", n, got, want)
		}
	}
}

func TestEscape(t *testing.T) {
	for text, want := range map[string]string{
		`plain "ü" \ 日本`: `plain "ü" \ 日本`, "a\x1b[2J\a\r\n\t": `a\x1b[2J\a\r\n\t`, "\xff\u009b\u202e\x7f\ufffd": `\xff\u009b\u202e\x7f` + "\ufffd",
	} {
		if got := Escape(text); got != want {
			t.Errorf("Escape(%q) = %s, want %s", text, got, want)
		}
	}
	var out strings.Builder
	s, table := &Screen{Writer: &out, Terminal: true}, &Table{}
	table.Add("\x1b", Cell{Text: "\n"})
	s.Table("", table)
	s.Problem(&Problem{Saw: "\x1b", Do: "\a"})
	s.JSON("\u009b")
	if want := "\\x1b  \\n\nlateral: \\x1b\n  do   \\a\n\"\\u009b\"\n"; out.String() != want {
		t.Errorf("%q, want %q", &out, want)
	}
}
