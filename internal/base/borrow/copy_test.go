// SPDX-License-Identifier: Apache-2.0

package borrow

import (
	"strings"
	"testing"
)

func TestCopiesInSteps(t *testing.T) {
	for _, size := range []int{0, 1, step, step + 1, 2*step + 3} {
		want := strings.Repeat("0123456", size/7+1)[:size]
		lent := []byte(want)
		kept, joined, twice := CloneString(lent), Join("k", String(lent)), Append(Append(nil, String(lent)), String(lent))
		clear(lent)
		if kept != want || joined != "k"+want || string(twice) != want+want {
			t.Errorf("a copy of %d bytes differs from the original", size)
		}
	}
}
