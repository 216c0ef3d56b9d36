// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/rdb"
)

// An outputFile is an RDB file at a path that the operator has given. Replacing an existing file
// follows the rule for destructive commands.
type outputFile struct {
	confirmation
	path      string
	overwrite bool // replace any existing file, and do not keep it
}

// backupCounts says how much an RDB file holds.
type backupCounts struct{ keys, libraries int }

func (c backupCounts) String() string {
	keys := console.Count(c.keys, "key")
	switch c.libraries {
	case 0:
		return keys
	case 1:
		return keys + " and 1 function library"
	}
	return fmt.Sprintf("%s and %d function libraries", keys, c.libraries)
}

// write atomically replaces the file with what the callback writes. It refuses if the path exists
// but is not a regular file, for example a device or a pipe.
func (o outputFile) write(ctx context.Context, s *console.Streams, content func(io.Writer) (backupCounts, error)) error {
	if info, err := os.Stat(o.path); err == nil && !info.Mode().IsRegular() {
		return &console.Problem{Saw: o.path + " is not a regular file", Do: "name a file; lateral backup also takes - for standard output"}
	}
	var counts backupCounts
	fill := func(to io.Writer) (err error) {
		counts, err = content(to)
		return err
	}
	// Ask only when the new file is complete, so that the service holds no snapshot meanwhile.
	err := backup.WriteAndRename(o.path, fill, func(temporary, _ string) error { return o.replaceWith(ctx, s, temporary, counts) })
	failed, ok := errors.AsType[*fs.PathError](err)
	if !ok || failed.Op != "open" {
		return err
	}
	// The error mentions a temporary file that the user does not know, so report the directory
	// instead.
	dir := filepath.Dir(o.path)
	if errors.Is(err, fs.ErrNotExist) {
		return &console.Problem{Saw: "no backup: there is no directory " + dir, Do: "make it, or name a file elsewhere", Err: err}
	}
	return &console.Problem{Saw: fmt.Sprintf("no backup: directory %s: %v", dir, failed.Err), Do: "name a file elsewhere", Err: err}
}

// replaceWith renames a complete backup with the given counts to o.path. It must not use
// vfs.RemoveGradually, which would truncate the old file although a container may have it mounted.
func (o outputFile) replaceWith(ctx context.Context, s *console.Streams, temporary string, counts backupCounts) error {
	info, err := os.Stat(temporary)
	if err != nil {
		return err
	}
	effect := o.effectOfReplacing(ctx, counts, info.Size())
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if effect == "" {
		return os.Rename(temporary, o.path)
	}
	if err := o.confirm(ctx, s, effect); err != nil {
		return err
	}
	kept, err := keepFile(o.path)
	if err != nil {
		return &console.Problem{Saw: "the old file cannot be kept: " + err.Error(), Why: "nothing was changed", Do: "name another file", Err: err}
	}
	defer printUndo(s.Err, "mv -- "+shellWord(kept)+" "+shellWord(o.path))
	return os.Rename(temporary, o.path)
}

// metadataAllowance is the number of bytes by which two backups of the same keys may differ, because
// of their settings and users.
const metadataAllowance = 16 << 10

// effectOfReplacing describes what is lost if a backup with the given counts and size replaces the
// file. It returns "" if the file is missing, empty, or a backup that is at most twice as large.
func (o outputFile) effectOfReplacing(ctx context.Context, counts backupCounts, size int64) string {
	info, err := os.Stat(o.path)
	if o.overwrite || err != nil || info.Size() == 0 {
		return ""
	}
	var oldCounts backupCounts
	old, err := os.Open(o.path)
	if err == nil {
		defer old.Close()
		oldCounts, err = countBackup(ctx, old)
	}
	switch {
	case err != nil:
		return fmt.Sprintf("This replaces %s (%s), which is not a readable backup.", o.path, console.Bytes(info.Size()))
	case oldCounts.keys > 2*counts.keys, oldCounts.libraries > 2*counts.libraries, info.Size() > 2*size+metadataAllowance:
		return fmt.Sprintf("This replaces %s, a backup of %s (%s), with a backup of %s (%s). To load the file instead, use lateral restore.",
			o.path, oldCounts, console.Bytes(info.Size()), counts, console.Bytes(size))
	}
	return ""
}

// countBackup counts the keys and function libraries of an RDB file, up to the first error.
func countBackup(ctx context.Context, file io.Reader) (counts backupCounts, err error) {
	for r := rdb.NewReader(file); ctx.Err() == nil; counts.keys++ {
		err := r.Skip()
		counts.libraries = len(r.Libraries())
		if err == io.EOF {
			return counts, nil
		}
		if err != nil {
			return counts, err
		}
	}
	return counts, ctx.Err()
}

// keepFile gives a file an unused second name in the same directory, and returns that name.
func keepFile(path string) (kept string, err error) {
	base := path + time.Now().UTC().Format(".replaced-20060102-150405")
	kept = base
	for n := 2; exists(kept); n++ {
		kept = fmt.Sprint(base, "-", n)
	}
	// With a hard link, the path never goes missing. Some file systems have no links.
	err = os.Link(path, kept)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		err = os.Rename(path, kept)
	}
	return kept, err
}
