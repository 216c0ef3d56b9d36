// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func FuzzReadPasswordText(f *testing.F) {
	for _, text := range []string{"a b\n", "a b \t\r\nmore", "\ufeffa b\n", "\xff\xfea\x00 \x00b\x00\n\x00", "\xfe\xff\x00a\x00 \x00b\x00\n"} {
		f.Add(text)
		openPipe := io.MultiReader(strings.NewReader(text), iotest.ErrReader(errors.New("it would wait here")))
		if got, err := ReadPasswordText(openPipe); got != "a b" {
			f.Errorf("Read(%q) = %q, %v, want the first line", text, got, err)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ReadPasswordText(strings.NewReader(text))
		want, _ := ParsePasswordText([]byte(text))
		if len(text) < maxPasswordInput && (got != want || (err == nil) == (got == "")) {
			t.Errorf("a pipe gives %q, %v, and a file %q", got, err, want)
		}
	})
}
