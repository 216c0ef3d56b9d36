// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"strings"
	"testing"
)

func FuzzParts(f *testing.F) {
	f.Add("one message of several parts", "and another")
	f.Fuzz(func(t *testing.T, outer, inner string) {
		new(parts).add(outer)
		var p parts
		var got []string
		receive := func(part []byte) {
			message, err := p.add(string(part))
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, message)
		}
		splitMessage([]byte("outer:"+outer), 4, func(part []byte) {
			receive(part)
			if len(got) == 1 {
				splitMessage([]byte(inner), 4, receive)
			}
		})
		if strings.Join(got, "") != inner+"outer:"+outer || p.bytes != 0 {
			t.Errorf("got %q, with %d bytes left", got, p.bytes)
		}
	})
}
