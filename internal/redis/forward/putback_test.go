// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"testing"

	"lateral/internal/redis/wire"
)

func FuzzPoppedItems(f *testing.F) {
	f.Add("*2\r\n$1\r\nz\r\n*1\r\n*2\r\n$1\r\na\r\n,2.5\r\n")
	f.Fuzz(func(t *testing.T, reply string) {
		if words := wordsOf(reply); wire.Size(words) > len(reply) {
			t.Errorf("wordsOf(%q) = %q, which is larger than the input", reply, words)
		}
		var w wire.Writer
		w.Bulks([]string{"key", reply})
		if words := wordsOf(string(w.B)); len(words) != 2 || string(words[1]) != reply {
			t.Errorf("a round trip of item %q gave %q, want the key and the item", reply, words)
		}
	})
}
