// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

func FuzzParts(f *testing.F) {
	f.Add("one message of several parts", "and another")
	f.Fuzz(func(t *testing.T, outer, inner string) {
		new(partAssembler).add(outer)
		(&partAssembler{admit: func(string, int) error { return cache.ErrMemory }}).add(outer)
		var p partAssembler
		var got []string
		receive := func(part []byte) {
			a, err := p.add(string(part[mesh.HeaderSize:]))
			if err != nil {
				t.Fatal(err)
			}
			message := ""
			if a != nil {
				message = string(a.kept)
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
			t.Errorf("assembled %q with %d bytes left, want both messages and 0", got, p.bytes)
		}
	})
}

func TestRefusedMessageIsSkipped(t *testing.T) {
	const body = 4 * partSize
	p := partAssembler{admit: func(head string, size int) error {
		if size != len(head)+body {
			t.Errorf("%q is announced with %d bytes", head, size)
		}
		if head == "refused" {
			return cache.ErrMemory
		}
		return nil
	}}
	for number, want := range []struct {
		head    string
		kept    int
		refusal error
	}{{"refused", len("refused"), cache.ErrMemory}, {"next", len("next") + body, nil}} {
		var got *incomingMessage
		for part := range (longMessage{[]byte(want.head), make([]byte, body)}).split(uint64(number), partSize) {
			var err error
			got, err = p.add(string(part[mesh.HeaderSize:]))
			if err != nil {
				t.Fatal(err)
			}
		}
		if got.refusal != want.refusal || len(got.kept) != want.kept || cap(got.kept) > want.kept+maxHead || p.bytes != 0 {
			t.Errorf("%s: %v, with %d of %d allocated bytes kept", want.head, got.refusal, len(got.kept), cap(got.kept))
		}
	}
}
