// SPDX-License-Identifier: Apache-2.0

package commandcodec

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// FuzzDecode checks that decoding never panics, and that a decoded command keeps its Op, Key, Value.Bytes and
// Seen through another round trip.
func FuzzDecode(f *testing.F) {
	attr := &cache.Attributes{MaxLife: time.Second, MaxIdle: -1, Tags: "t"}
	f.Add(AppendCommand(nil, &cache.Command{Op: cache.Put, Key: "k", Value: cache.Value{Bytes: "v"}, Attr: attr, Seen: &cache.Stamp{Time: 7, Node: 9}}))
	f.Add(EncodeReply(&cache.Reply{Found: true, Count: 2, Keys: []string{"a", "b"}, Elements: []cache.Element{{Key: "e", Attr: attr}}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		DecodeReply(string(data))
		Errors{cache.ErrFull}.Split(data)
		c, err := DecodeCommand(string(data))
		if err != nil {
			return
		}
		again, err := DecodeCommand(string(AppendCommand(nil, &c)))
		if err != nil || again.Op != c.Op || again.Key != c.Key || again.Value.Bytes != c.Value.Bytes || !reflect.DeepEqual(again.Seen, c.Seen) {
			t.Fatalf("round trip: %+v became %+v, %v", c, again, err)
		}
	})
}

func TestErrorsKeepTheirIdentity(t *testing.T) {
	kinds := Errors{cache.ErrFull, cache.ErrKey}
	for _, sent := range []error{fmt.Errorf("k: %w", cache.ErrKey), errors.New("another")} {
		_, got := kinds.Split(kinds.Join([]byte("reply"), sent))
		if got.Error() != sent.Error() || errors.Is(got, cache.ErrKey) != errors.Is(sent, cache.ErrKey) || errors.Is(got, cache.ErrFull) {
			t.Errorf("round trip: %v became %v, want the same text and kind", sent, got)
		}
	}
}
