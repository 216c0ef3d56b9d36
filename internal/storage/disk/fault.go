// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// errGone reports that the open file is no longer at its path, so the next start would not find it.
var errGone = errors.New("its file was deleted or replaced while it was open")

// checkPath returns an error if the store's path no longer refers to the open file.
func (s *boltStore) checkPath() error {
	mine, err := s.file.Stat()
	if err != nil {
		return err
	}
	if there, err := os.Stat(s.path); err == nil && os.SameFile(mine, there) {
		return nil
	} else if ignoreMissing(err) != nil {
		return err
	}
	return errGone
}

// A fault describes a disk failure.
type fault struct {
	cause string // a label from a small fixed set, for metrics
	text  string
}

func faultOf(err error) fault {
	f := fault{"other", err.Error()}
	switch {
	case errors.Is(err, errLocked):
		f.cause = "locked"
	case errors.Is(err, errGone):
		f.cause = "deleted"
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		f.cause = "full"
	case errors.Is(err, syscall.EROFS):
		f.cause = "read_only"
	case errors.Is(err, fs.ErrPermission):
		f.cause = "permission"
	case errors.Is(err, syscall.EIO):
		f.cause = "io"
	case isCorrupt(err):
		f.cause = "corrupt"
	}
	return f
}
