// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"strings"
	"testing"
)

func TestEndOfStreamReleasesOnlyAnEmptyBuffer(t *testing.T) {
	for input, size := range map[string]int{"PING\r\n": 0, "PING\r\nPI": initialBufferSize} {
		var p Reader
		in := strings.NewReader(input)
		for p.Fill(in) == nil {
			p.Next()
		}
		if p.Size() != size {
			t.Errorf("%q leaves a buffer of %d bytes, want %d", input, p.Size(), size)
		}
	}
}
