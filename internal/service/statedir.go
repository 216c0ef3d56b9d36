// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lateral/ccf"
)

// stateDir returns the directory for what has to outlast a reboot, or "" if nothing has to.
func (v *service) stateDir(usual func() (string, error)) string {
	o := v.options
	if !slices.ContainsFunc(v.config.Regions, func(r ccf.Region) bool { return r.Mode == ccf.ModeExact }) {
		return ""
	}
	ofSystemd, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":")
	if dir := cmp.Or(o.StateDir, ofSystemd); dir != "" {
		return dir
	}
	if o.OwnRuntimeDir { // several clusters on one machine may have the same services
		return o.RuntimeDir
	}
	dir, err := usual()
	if err == nil {
		dir = filepath.Join(dir, o.Service)
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		v.log.Warn("no state directory: the members of exact regions are remembered until a reboot; set --state-dir", "error", err)
		return o.RuntimeDir
	}
	return dir
}

func usualStateDir() (string, error) {
	if os.Getuid() == 0 {
		return "/var/lib/lateral", nil
	}
	if dir := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "lateral"), nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".local", "state", "lateral"), err
}
