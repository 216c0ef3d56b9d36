// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"io"
	"testing"
)

func TestBacklogContinuesInANewFile(t *testing.T) {
	first, err := newTempFileIn(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	b := newBacklog(first)
	defer func() { b.file.discard() }()
	// Start at the offset from which the file is worth replacing. The file is sparse up to there.
	b.read, b.written = 16<<20, 16<<20
	for _, want := range []string{"before", "after"} {
		if err := b.append([]byte(want)); err != nil {
			t.Fatal(err)
		}
		got := make([]byte, len(want))
		if _, err := io.ReadFull(b, got); string(got) != want {
			t.Errorf("got %q, want %q: %v", got, want, err)
		}
	}
	if b.file == first {
		t.Error("the large file is still in use")
	}
}
