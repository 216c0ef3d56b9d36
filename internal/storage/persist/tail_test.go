// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"bytes"
	"strings"
	"testing"

	"lateral/internal/base/cache"
)

// The bytes that queue.excerpt returns stay valid after the queue has reused its buffers for new records,
// because they may still be being written to a .tail file.
func TestExcerptOutlastsItsRecords(t *testing.T) {
	for _, size := range []int{tailKept / 4, 2 * tailKept} {
		q := &queue{limit: 64 * tailKept, wake: make(chan struct{}, 1)}
		q.accept()
		q.anchor()
		add := func(letter string) {
			c := cache.Change{Op: cache.Put, Element: cache.Element{Key: "k", Value: cache.Value{Bytes: strings.Repeat(letter, 1000)}}}
			for q.bytes < size {
				q.append(new(Journal), 1, &c, "")
			}
		}
		add("a")
		x, _ := q.excerpt(streamPoint{}, nil)
		taken, _ := q.take()
		want := bytes.Join(taken.chunks, nil)
		q.recycle(taken)
		add("b")
		if !bytes.Equal(bytes.Join(x.pieces, nil), want) {
			t.Errorf("an excerpt of %d bytes differs from its records", size)
		}
		if len(x.buf) > tailKept {
			t.Errorf("excerpt copied %d bytes, want at most %d", len(x.buf), tailKept)
		}
	}
}
