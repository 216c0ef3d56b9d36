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

// historySpace is the padding for the part of a record that grows with each failover. A view lists
// up to 64 epochs of about 200 bytes each, and a vote contains the next view in base64.
const historySpace = 32 << 10

// WriteRecord durably stores the file with the host's identity, view and vote. text consists of two
// identical lines. If the file cannot be replaced, it is overwritten in place, so that a host with
// a full disk can still vote. Each line is padded for that purpose, to leave space for a vote and
// for later views.
func WriteRecord(fsys vfs.FS, path string, text []byte) error {
	const block, spare = 4 << 10, 4
	line := text[:len(text)/2]
	unreplaced := vfs.ReplaceFile(fsys, path, bytes.Repeat(padLine(line, (spare*len(line)/block+1)*block+historySpace), 2))
	if unreplaced == nil {
		return nil
	}
	err := overwriteRecord(fsys, path, line)
	if err != nil {
		return unreplaced // The first error shows the cause.
	}
	return nil
}

// SyncRecord makes the view record written by an earlier process durable. That process may have
// been killed before syncing, or its sync may have failed. In both cases this process could read a
// record that a reboot would then undo.
func SyncRecord(fsys vfs.FS, path string) error {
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

// overwriteRecord overwrites the two lines of the file in place, syncing after each, so that a
// power failure leaves at least one intact.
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
	// The earlier attempt to replace the file may have failed after its rename, so sync the
	// directory too.
	return fsys.SyncDir(filepath.Dir(path))
}

func padLine(line []byte, size int) []byte {
	return slices.Concat(line, bytes.Repeat([]byte{' '}, size-len(line)))
}

// ViewFile is the name of the file that holds the host's identity and the list of hosts.
const ViewFile = "view.json"
