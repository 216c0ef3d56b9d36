// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestSurrenderedMemoryIsApartFromLaterRequests(t *testing.T) {
	for _, shrinks := range []bool{false, true} {
		var stream bytes.Buffer
		var values []string
		for i, size := range []int{3, 2 * maxKeptSize, 5, 20_000, 7, 3 * maxKeptSize, 4 * maxKeptSize, 9} {
			values = append(values, strings.Repeat(fmt.Sprint(i), size))
			fmt.Fprintf(&stream, "*2\r\n$4\r\nECHO\r\n$%d\r\n%s\r\n", size, values[i])
		}
		var p Reader
		var taken [][]byte
		for p.Fill(&stream) != io.EOF {
			for args, ok, _ := p.Next(); ok; args, ok, _ = p.Next() {
				if string(args[1]) != values[0] || p.CanSurrender(args) != (len(values[0]) > maxKeptSize) {
					t.Fatalf("argument = %.9q (%d bytes), want %.9q; CanSurrender = %v, want true only above maxKeptSize", args[1], len(args[1]), values[0], p.CanSurrender(args))
				}
				values = values[1:]
				if p.CanSurrender(args) {
					b := p.Surrender()
					taken = append(taken, append(b, make([]byte, cap(b))...))
				}
			}
			if shrinks {
				p.Shrink()
			}
		}
		if len(values) > 0 {
			t.Errorf("%d requests are missing", len(values))
		}
		for i, b := range taken {
			if len(bytes.Trim(b, "\x00")) > 0 {
				t.Errorf("the reader has written to surrendered request %d", i)
			}
		}
	}
}
