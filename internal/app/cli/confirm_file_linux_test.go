// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"lateral/internal/storage/reclaim"
)

// A container may have the old backup mounted. An O_PATH descriptor stands in for that mount: it
// keeps the file alive, and counts neither as a link nor as a reader.
func TestReplacedOutputFileIsNotTruncated(t *testing.T) {
	const size = reclaim.Large + 1
	path := filepath.Join(t.TempDir(), "dump.rdb")
	if err := errors.Join(os.WriteFile(path, []byte("data"), 0o600), os.Truncate(path, size)); err != nil {
		t.Fatal(err)
	}
	mounted, err := os.OpenFile(path, unix.O_PATH, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer mounted.Close()
	err = outputFile{path: path, overwrite: true}.write(t.Context(), nil, func(io.Writer) (int, error) { return 0, nil })
	if err != nil {
		t.Fatal(err)
	}
	reclaim.Wait(t.Context())
	if info, _ := mounted.Stat(); info.Size() != size {
		t.Errorf("the replaced file has %d bytes, want %d", info.Size(), size)
	}
}
