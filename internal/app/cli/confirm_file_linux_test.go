// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"lateral/internal/storage/vfs"
)

// Overwriting a backup must not truncate the old file, which a container may have bind-mounted. An O_PATH descriptor
// simulates the mount: it keeps the file alive without being a hard link or a reader.
func TestReplacedOutputFileIsNotTruncated(t *testing.T) {
	const size = vfs.LargeFileSize + 1
	path := filepath.Join(t.TempDir(), "dump.rdb")
	if err := errors.Join(os.WriteFile(path, []byte("data"), 0o600), os.Truncate(path, size)); err != nil {
		t.Fatal(err)
	}
	mounted, err := os.OpenFile(path, unix.O_PATH, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer mounted.Close()
	err = outputFile{path: path, overwrite: true}.write(t.Context(), nil, func(io.Writer) (backupCounts, error) { return backupCounts{}, nil })
	if err != nil {
		t.Fatal(err)
	}
	vfs.AwaitFrees(t.Context())
	if info, _ := mounted.Stat(); info.Size() != size {
		t.Errorf("the replaced file has %d bytes, want %d", info.Size(), size)
	}
}
