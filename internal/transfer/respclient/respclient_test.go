// SPDX-License-Identifier: Apache-2.0

package respclient

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

var replies = map[string]string{
	"\n\n+OK\r\n":                    "{43 OK []}",
	"$-1\r\n":                        "{0  []}",
	"*2\r\n:7\r\n$2\r\n\r\n\r\n":     "{42  [{58 7 []} {36 \r\n []}]}",
	"HTTP/1.1 400 Bad Request\r\n":   ErrProtocol.Error(),
	"$1\r\nabc":                      ErrProtocol.Error(),
	strings.Repeat("*1\r\n", 20):     ErrProtocol.Error(),
	"$9223372036854775807\r\n":       errTooLong.Error(),
	"*9223372036854775807\r\n:1\r\n": io.EOF.Error(),
}

func TestReply(t *testing.T) {
	for input, want := range replies {
		r := NewReader(strings.NewReader(input))
		reply, err := r.Reply()
		got := fmt.Sprint(reply)
		if err != nil {
			got = err.Error()
		} else if r.Decoded != int64(len(input)) {
			t.Errorf("%q: decoded %d bytes, want the whole input", input, r.Decoded)
		}
		if got != want {
			t.Errorf("%q: %q, want %q", input, got, want)
		}
	}
}

func TestErrorInAnArray(t *testing.T) {
	reply, _ := NewReader(strings.NewReader("*2\r\n+OK\r\n*1\r\n-OOM full\r\n")).Reply()
	if err := fmt.Errorf("wrapped: %w", reply.Err()); !Is(err, "OOM") || Is(errors.New("OOM"), "OOM") {
		t.Error(err)
	}
}

func FuzzReply(f *testing.F) {
	for input := range replies {
		f.Add(input)
	}
	f.Fuzz(func(t *testing.T, input string) {
		r := NewReader(strings.NewReader(input))
		reply, err := r.Reply()
		if err != nil {
			return
		}
		again, err := NewReader(strings.NewReader(input[:r.Decoded])).Reply()
		if err != nil || fmt.Sprint(again) != fmt.Sprint(reply) {
			t.Errorf("its first %d bytes are %v, not %v: %v", r.Decoded, again, reply, err)
		}
	})
}
