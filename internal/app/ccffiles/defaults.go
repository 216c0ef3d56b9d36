// SPDX-License-Identifier: Apache-2.0

package ccffiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"lateral/internal/base/ccf"
)

// SystemDir returns the configuration directory of the packaged service and the container image.
func SystemDir() string { return ccf.MachineDir() }

// UserDir returns the user's configuration directory, normally ~/.config/lateral. It returns "" if
// the user has no home directory.
func UserDir() string {
	if base := os.Getenv("XDG_CONFIG_HOME"); filepath.IsAbs(base) {
		return filepath.Join(base, "lateral")
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return ""
	}
	return filepath.Join(home, ".config", "lateral")
}

// Default returns the files that a service reads if none are given: ./cache.ccf, otherwise the
// files in UserDir, otherwise the files in SystemDir. A directory that this user may not enter is
// assumed to belong to another user, and is skipped.
func Default() ([]string, error) {
	_, err := os.Lstat(mainFile)
	if err == nil {
		path, err := filepath.Abs(mainFile)
		return []string{path}, err
	}
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("looking for %s: %w", mainFile, err)
	}
	return Installed(), nil
}

// Installed returns the ccf files in UserDir, or in SystemDir if UserDir has none.
func Installed() []string {
	if files := In(UserDir()); len(files) > 0 {
		return files
	}
	return In(SystemDir())
}
