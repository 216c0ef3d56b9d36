// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"fmt"
	"testing"
)

func TestCutHeader(t *testing.T) {
	for input, want := range map[string]string{
		"+OK\r\nnext":      `+ "OK" 0 "next"`,
		"-ERR a\rb\r\n":    `- "ERR a\rb" 0 ""`,
		":12\r\n":          `: "12" 0 ""`,
		"_\r\n":            `_ "" 0 ""`,
		"$3\r\nabc\r\n":    `$ "3" 3 "abc\r\n"`,
		"*-1\r\n":          `* "-1" -1 ""`,
		"%2\r\n":           `% "2" 2 ""`,
		"":                 "invalid",
		"\r\n":             "invalid",
		"$3\r":             "invalid",
		"$3\n":             "invalid",
		"$-2\r\n":          "invalid",
		"$03\r\n":          "invalid",
		"*\r\n":            "invalid",
		"HTTP/1.1 400\r\n": "invalid",
	} {
		got := "invalid"
		if h, rest, ok := CutHeader([]byte(input)); ok {
			got = fmt.Sprintf("%c %q %d %q", h.Type, h.Text, h.Length, rest)
		}
		if got != want {
			t.Errorf("CutHeader(%q) = %s, want %s", input, got, want)
		}
	}
}
