// SPDX-License-Identifier: Apache-2.0

package ccffiles

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// SystemDir is where the packaged service and the image have their files, unless systemd names another directory.
func SystemDir() string {
	ofSystemd, _, _ := strings.Cut(os.Getenv("CONFIGURATION_DIRECTORY"), ":")
	return cmp.Or(ofSystemd, "/etc/lateral")
}

// UserDir is ~/.config/lateral, or "" for a user without a home directory.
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

// Default returns the files of a service for which none are named: ./cache.ccf, else those of
// UserDir, else those of SystemDir. A directory that this user may not enter is another user's.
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

// Installed returns the files that Default finds from a directory without a cache.ccf.
func Installed() []string {
	if files := In(UserDir()); len(files) > 0 {
		return files
	}
	return In(SystemDir())
}
