// SPDX-License-Identifier: Apache-2.0

package service

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"lateral/internal/cluster/nodeenv"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/profile"
)

// warnCopiedDump tells an operator who restores in Redis's way, by copying dump.rdb into a directory of
// the stopped service, that the file is not loaded. It must run before the data files are opened.
func (v *service) warnCopiedDump(stateDir string) {
	dataDir := nodeenv.DataDir(stateDir, v.options.Service)
	for _, dir := range []string{v.options.saveDir(), stateDir, dataDir} {
		path := filepath.Join(dir, archive.SaveFile)
		if path != v.options.redis.Snapshot && isCopiedDump(path, dataDir) {
			v.log.Warn("dump.rdb is not loaded at startup; to replace the databases with it, run: lateral restore " + path)
		}
	}
}

// isCopiedDump reports whether path is a file that this service's SAVE has not written: it is newer than
// all data files, or lacks the settings and users that SAVE stores.
func isCopiedDump(path, dataDir string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	if p, _ := profile.ReadFile(f); p.IsEmpty() {
		return true
	}
	files, _ := filepath.Glob(filepath.Join(dataDir, "*"))
	return !slices.ContainsFunc(files, func(file string) bool { return file != path && !modified(file).Before(modified(path)) })
}

// modified returns the modification time of a file, or the zero time.
func modified(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
