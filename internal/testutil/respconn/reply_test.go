// SPDX-License-Identifier: Apache-2.0

package respconn

import (
	"bufio"
	"io"
	"strings"
	"testing"
)

var samples = []struct{ wire, text, plain string }{
	{"+OK\r\n", "OK", "OK"},
	{"-ERR no\r\n", "-ERR no", "-ERR no"},
	{"$4\r\na\r\nb\r\n", "a\r\nb", "a\r\nb"},
	{"*0\r\n", "[]", ""},
	{"*3\r\n$-1\r\n*-1\r\n_\r\n", "[nil nil nil]", "nil nil nil"},
	{"%1\r\n:1\r\n~2\r\n,1.5\r\n#t\r\n", "{#1 (1.5 t)}", "1 1.5 t"},
	{">1\r\n=5\r\ntxt:a\r\n", ">txt:a<", "txt:a"},
}

func reader(text string) *bufio.Reader { return bufio.NewReader(strings.NewReader(text)) }

func TestForms(t *testing.T) {
	for _, s := range samples {
		r, err := Read(reader(s.wire))
		if err != nil || r.String() != s.text || r.Plain() != s.plain {
			t.Errorf("Read(%q) = %q, plain %q, %v; want %q, %q", s.wire, r, r.Plain(), err, s.text, s.plain)
		}
	}
}

func TestMalformedReplies(t *testing.T) {
	for _, wire := range []string{"\n", "\r\n", "+OK\n", "?0\r\n", "$x\r\n", "$-2\r\n", "*00\r\n", "$1\r\nab\r\n", "$5\r\na", "%1\r\n:1\r\n"} {
		if r, err := Read(reader(wire)); err == nil {
			t.Errorf("%q is read as %q", wire, r)
		}
	}
}

// FuzzRead checks that Reply.Wire returns exactly the bytes that Read consumed.
func FuzzRead(f *testing.F) {
	for _, s := range samples {
		f.Add(s.wire + "+next\r\n")
	}
	f.Fuzz(func(t *testing.T, wire string) {
		in := reader(wire)
		r, err := Read(in)
		rest, _ := io.ReadAll(in)
		if err == nil && r.Wire()+string(rest) != wire {
			t.Errorf("%q is read as %q before %q", wire, r.Wire(), rest)
		}
	})
}
