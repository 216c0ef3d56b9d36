// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"strings"
	"testing"

	"lateral/internal/cluster/mesh"
)

func FuzzParts(f *testing.F) {
	f.Add("one message of several parts", "and another")
	f.Fuzz(func(t *testing.T, outer, inner string) {
		new(parts).add(outer)
		var p parts
		var got []string
		receive := func(part []byte) {
			message, err := p.add(string(part[mesh.HeaderSize:]))
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, message)
		}
		for part := range (longMessage{[]byte("outer:"), []byte(outer)}).split(1, 4) {
			receive(part)
			if len(got) > 1 {
				continue
			}
			for part := range (longMessage{nil, []byte(inner)}).split(2, 4) {
				receive(part)
			}
		}
		if strings.Join(got, "") != inner+"outer:"+outer || p.bytes != 0 {
			t.Errorf("got %q, with %d bytes left", got, p.bytes)
		}
	})
}
