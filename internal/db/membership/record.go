// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"bytes"
	"cmp"
	"io"
	"os"
	"path/filepath"
	"slices"

	"lateral/internal/storage/vfs"
)

// WriteRecord stores the two equal lines of replication.Host.Save. Each is padded with room for a ballot and for later views, so
// that a host with a full disk can still vote.
func WriteRecord(fsys vfs.FS, path string, text []byte) error {
	const block, spare = 4 << 10, 4
	line := text[:len(text)/2]
	unreplaced := vfs.ReplaceFile(fsys, path, bytes.Repeat(padLine(line, (spare*len(line)/block+1)*block), 2))
	if unreplaced == nil {
		return nil
	}
	err := overwriteRecord(fsys, path, line)
	if err != nil {
		return unreplaced // it has the cause
	}
	return nil
}

// SecureRecord makes the record durable that an earlier process has stored. That process may have been killed before a
// sync, or its sync may have failed. Either leaves a record that this process reads and a reboot would take back.
func SecureRecord(fsys vfs.FS, path string) error {
	f, err := fsys.OpenFile(path, os.O_RDWR)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := vfs.Rewrite(f); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(path))
}

// overwriteRecord writes the two lines in turn, so that a power failure leaves one of them whole.
func overwriteRecord(fsys vfs.FS, path string, line []byte) error {
	f, err := fsys.OpenFile(path, os.O_RDWR)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil || size/2 < int64(len(line)) {
		return cmp.Or(err, io.ErrShortWrite)
	}
	for _, offset := range []int64{size / 2, 0} {
		_, err := f.WriteAt(padLine(line, int(size/2)), offset)
		err = cmp.Or(err, f.Sync())
		if err != nil {
			return err
		}
	}
	return fsys.SyncDir(filepath.Dir(path)) // the replacement may have failed after its rename
}

func padLine(line []byte, size int) []byte {
	return slices.Concat(line, bytes.Repeat([]byte{' '}, size-len(line)))
}

// ViewFile has the identity of the host, and the list of hosts.
const ViewFile = "view.json"
