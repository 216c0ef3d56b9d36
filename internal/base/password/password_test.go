// SPDX-License-Identifier: Apache-2.0

package password

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func FuzzRead(f *testing.F) {
	for _, text := range []string{"a b\n", "a b \t\r\nmore", "\ufeffa b\n", "\xff\xfea\x00 \x00b\x00\n\x00", "\xfe\xff\x00a\x00 \x00b\x00\n"} {
		f.Add(text)
		openPipe := io.MultiReader(strings.NewReader(text), iotest.ErrReader(errors.New("it would wait here")))
		if got, err := Read(openPipe); got != "a b" {
			f.Errorf("Read(%q) = %q, %v, want the first line", text, got, err)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := Read(strings.NewReader(text))
		want, _ := Parse([]byte(text))
		if len(text) < maxInput && (got != want || (err == nil) == (got == "")) {
			t.Errorf("a pipe gives %q, %v, and a file %q", got, err, want)
		}
	})
}
