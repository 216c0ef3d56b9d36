// SPDX-License-Identifier: Apache-2.0

package changelog

import (
	"strings"
	"testing"

	"lateral/internal/base/cache"
)

func TestGroupMayExceedTheLimitForAWhile(t *testing.T) {
	const limit = 64 << 10
	l := New(1, limit)
	write := func(n int) {
		for range n {
			l.Append(&cache.Change{Op: cache.Remove, Region: "R", Element: cache.Element{Key: strings.Repeat("k", 1000)}})
		}
	}
	write(100)
	first := l.Next()
	l.Group(true)
	write(500)
	l.Group(false)
	write(5)
	if _, err := l.Cursor(first); err != nil {
		t.Errorf("Cursor at the start of the oversized group = %v, want nil", err)
	}
	write(500)
	if held := l.Status().Bytes; held > limit {
		t.Errorf("the log holds %d bytes, want at most %d", held, limit)
	}
}
