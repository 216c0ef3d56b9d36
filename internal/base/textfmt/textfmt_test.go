// SPDX-License-Identifier: Apache-2.0

package textfmt

import "testing"

func TestFormats(t *testing.T) {
	for _, c := range [][2]string{
		{Count(1, "key"), "1 key"}, {Count(0, "key"), "0 keys"},
		{Bytes(1023), "1023 B"}, {Bytes(3 << 19), "1.5 MiB"},
		{Escape("ä\x1b\xff"), `ä\x1b\xff`},
		{ShellQuote("web1/shop"), "web1/shop"}, {ShellQuote("it's"), `'it'\''s'`}, {ShellQuote(""), "''"},
	} {
		if c[0] != c[1] {
			t.Errorf("formatted text = %q, want %q", c[0], c[1])
		}
	}
}
