// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lateral/ccf"
	"lateral/internal/coherence"
	"lateral/internal/host"
	"lateral/internal/node"
)

// stateDir returns the directory for what has to outlast a reboot, or "" if nothing has to.
func (v *service) stateDir() string {
	o := v.options
	recordsMembers := func(r ccf.Region) bool { // a pair needs the record to go on after a crash
		return coherence.Mode(r.Mode).Consensus() && (r.Founders == 0 || r.Founders == 2)
	}
	persists := node.Persists(v.config)
	if !persists && !slices.ContainsFunc(v.config.Regions, recordsMembers) {
		return ""
	}
	dir, given, err := o.findStateDir()
	if err == nil && !given {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil && persists { // the node refuses to start: the runtime directory would not outlast a reboot
		v.log.Error("no state directory for the data; set --state-dir", "error", err)
		return ""
	}
	if err != nil {
		v.log.Warn("no state directory: the members of exact regions are recorded in the runtime directory; set --state-dir", "error", err)
		return o.RuntimeDir
	}
	return dir
}

// findStateDir chooses the state directory, and makes nothing. Unless it is given, it may not exist yet.
func (o *Options) findStateDir() (dir string, given bool, err error) {
	ofSystemd, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":")
	if dir := cmp.Or(o.StateDir, ofSystemd); dir != "" {
		return dir, true, nil
	}
	if o.OwnRuntimeDir && !host.InMemory(o.RuntimeDir) {
		return o.RuntimeDir, true, nil
	}
	dir, err = userStateDir()
	if o.OwnRuntimeDir { // several clusters on one machine may have the same services
		runtimeDir, _ := filepath.Abs(o.RuntimeDir)
		dir = filepath.Join(dir, runtimeDir)
	}
	return dir, false, err
}

// userStateDir also applies to root: the packaged service could not read files that root had created
// in /var/lib/lateral.
func userStateDir() (string, error) {
	if dir := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "lateral"), nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".local", "state", "lateral"), err
}
