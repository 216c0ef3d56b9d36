// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Create writes a fresh secret to a file that must not exist, readable only by its owner.
func Create(path string, now time.Time) (Secret, error) {
	s := New()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return s, fmt.Errorf("%s already exists and is not overwritten: hosts that use it would be cut off from the cluster: %w", path, err)
	}
	if err != nil {
		return s, err
	}
	if err := writeAndClose(f, Text([]Secret{s}, now)); err != nil {
		os.Remove(path)
		return s, err
	}
	return s, nil
}

// Replace atomically replaces the secrets in a file; owner and group are kept if permitted.
func Replace(path string, list []Secret, now time.Time) error {
	old, err := os.Stat(path)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".secret-*") // mode 0600
	if err != nil {
		return err
	}
	if err = writeAndClose(f, Text(list, now)); err == nil {
		keepOwner(f.Name(), old)
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
	}
	return err
}

func writeAndClose(f *os.File, text string) error {
	_, err := io.WriteString(f, text)
	return errors.Join(err, f.Sync(), f.Close())
}

// Text returns the contents of a secret file that holds the secrets in list.
func Text(list []Secret, now time.Time) string {
	var b strings.Builder
	for i, s := range list {
		role := "Cluster secret of Lateral"
		if i > 0 {
			role = "Also valid"
		}
		fmt.Fprintf(&b, "# %s, written %s, fingerprint %s.\n%s\n", role, now.UTC().Format(time.DateOnly), s.Fingerprint(), s.Text())
	}
	return b.String()
}

// A User is the ID of the user for which file permissions are checked. A process normally checks
// them for itself (see [Me]). A program that runs as root and inspects a service's files checks
// them for the service's user.
type User int

// Owner is used if the user is unknown. It stands for the owner of the file being checked.
const Owner User = -1

// Read reads a file of secrets, the first of which is used for sending. It rejects a file that
// other users can read or change.
func Read(path string) ([]Secret, error) { return Me().Read(path) }

// Read reads a file of secrets. It rejects a file that is not private to user u.
func (u User) Read(path string) ([]Secret, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: copy the file of another host there, or make a first secret", err)
	}
	if err != nil {
		return nil, u.explainOpenError(path, err)
	}
	defer f.Close()
	text, err := u.readPrivate(path, f, maxFile+1)
	if err != nil {
		return nil, err
	}
	list, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return list, nil
}

// readPrivate returns up to limit bytes of an open file. It fails if the file is not a regular
// file, or if other users can read or change it.
func (u User) readPrivate(path string, f *os.File, limit int64) ([]byte, error) {
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !st.Mode().IsRegular() {
		return nil, notRegular(path, st)
	}
	if err := u.CheckPrivate(path, st); err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(f, limit))
}

func notRegular(path string, st fs.FileInfo) error {
	if st.IsDir() {
		return fmt.Errorf("%s: %w: it is a directory; name the file in it", path, ErrFile)
	}
	return fmt.Errorf("%s: %w: it is a pipe, socket or device; name a regular file", path, ErrFile)
}
