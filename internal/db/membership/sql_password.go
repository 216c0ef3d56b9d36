// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"bytes"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	"lateral/internal/db/settingstore"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive"
)

// forgetSQLPasswords deletes the URL of the SQL witness from the files of a host that leaves its cluster. That includes
// the backup directories in which the host has kept the data of earlier memberships.
func (reg *Registry) forgetSQLPasswords() {
	var errs []error
	if reg.SQLWitness != nil {
		errs = append(errs, reg.SQLWitness.ForgetURL())
	}
	if reg.Process.DataDir() != "" {
		parent, name := filepath.Split(reg.Process.DataDir())
		siblings, _ := reg.Process.FS.ReadDir(filepath.Clean(parent)) // a host without files has no such directory
		for _, sibling := range siblings {
			if strings.HasPrefix(sibling, name+archive.JoinSuffix) {
				errs = append(errs, stripSettingsFile(reg.Process.FS, filepath.Join(parent, sibling, SharedFile)))
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		reg.Process.Log.Warn("the password of the SQL witness may remain in this host's files", "error", err)
	}
}

func stripSettingsFile(files vfs.FS, path string) error {
	file, err := vfs.ReadFile(files, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	stripped, err := settingstore.StripFile(file, witnessadmin.WithoutURL)
	if err != nil || bytes.Equal(stripped, file) {
		return err
	}
	return vfs.ReplaceFile(files, path, stripped)
}
