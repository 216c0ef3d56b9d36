// SPDX-License-Identifier: Apache-2.0

package rdb

import (
	"bytes"
	"testing"
)

// A stream whose stored length is wrong loads with the entries that it has, as in Valkey.
func TestMiscountedStreamIsLoaded(t *testing.T) {
	const lastTime = 61
	stream := Value{Kind: Stream, Stream: &StreamValue{LastID: ID{lastTime, 0}, Added: 1, Entries: []StreamEntry{{ID{lastTime, 0}, []string{"f", "v"}}}}}
	payload, err := Payload(&stream, Redis6)
	if err != nil {
		t.Fatal(err)
	}
	const trailer = 10 // the version and the checksum
	body := payload[:len(payload)-trailer]
	body[bytes.LastIndex(body, []byte{1, lastTime, 0})] = 3
	got, err := DecodePayload(sealed(string(body), Redis6), MaxWhole)
	if err != nil || len(got.Stream.Entries) != 1 {
		t.Errorf("a stream of one entry with the stored length 3 = %s, %v; want that entry", show(got), err)
	}
}
