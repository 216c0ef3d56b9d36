// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/ops/sysinfo"
)

// stateDir returns the directory for the state that must survive a reboot, or "" if the service
// needs none.
func (v *service) stateDir() (string, error) {
	if nodeenv.Persists(v.config) {
		dir, err := v.options.dirForData()
		if err != nil {
			return "", stateDirProblem(err)
		}
		return dir, v.options.checkMounted(dir)
	}
	if slices.ContainsFunc(ccffiles.Endpoints(v.config), func(a ccf.Auxiliary) bool { return a.Lateral.Light }) {
		return v.options.dirIfWritable(), nil
	}
	// Without Founders, an exact region relies on the remembered peers to prevent a second cluster.
	recordsMembers := func(r ccf.Region) bool { return r.Exact && r.Founders == 0 }
	if !slices.ContainsFunc(v.config.Regions, recordsMembers) {
		return v.options.dirWithData(), nil
	}
	return v.dirForMembers(), nil
}

// dirIfWritable returns the state directory if it is writable, and otherwise "". A light host needs
// no disk, but uses one to keep a rotated secret across restarts.
func (o *Options) dirIfWritable() string {
	dir, err := o.dirForData()
	if err == nil {
		err = prepareDir(dir)
	}
	if err != nil {
		return ""
	}
	return dir
}

// dirWithData returns the state directory if an earlier run with Persist has left data files there,
// and otherwise "". The node moves those files to a backup directory.
func (o *Options) dirWithData() string {
	dir, err := o.dirForData()
	if err == nil {
		_, err = os.Stat(nodeenv.DataDir(dir, o.Service))
	}
	if err != nil {
		return ""
	}
	return dir
}

// dirForData returns the state directory for persistent data, without creating it. It does not fall
// back to the runtime directory if there is none: that directory would not survive a reboot, and a
// service starts empty whenever its directory changes.
func (o Options) dirForData() (string, error) {
	if filepath.Clean(o.RuntimeDir) == web.SystemDir { // naming the default runtime directory in a flag changes nothing
		o.OwnRuntimeDir = false
	}
	if dir := o.namedStateDir(); dir != "" {
		return filepath.Abs(dir)
	}
	return o.userStateDir(homeOfAccount)
}

// dirForSecret returns where a service without persistent data stores a rotated secret, or "" if it has no such
// directory. Unlike dirForData, it never returns the runtime directory. Nobody expects a cache to keep anything
// there, and a service that loses the new secret links with the removed hosts again.
func (o Options) dirForSecret() string {
	dir, err := o.dirForData()
	if runtimeDir, _ := filepath.Abs(o.RuntimeDir); dir == runtimeDir && o.StateDir == "" {
		dir, err = o.userStateDir(homeOfAccount)
	}
	if err != nil {
		return ""
	}
	return dir
}

// stateDirProblem adds advice to an error about the state directory. If the service has data there,
// the advice is to repair the directory, because the service would start empty in any other.
func stateDirProblem(err error) error {
	do := "if the service has data there, mount its volume or correct its owner. " +
		"Otherwise give --dir a directory on a disk that this user can write to; in a container, mount a volume at /var/lib/lateral"
	if denied, ok := errors.AsType[*fs.PathError](err); ok && errors.Is(denied, fs.ErrPermission) {
		if dir := filepath.Dir(denied.Path); filepath.Ext(dir) == ".data" && exists(dir) {
			do = fmt.Sprintf("give the files back to this user, as after a start by root:\n    sudo chown -R %d:%d %s", os.Getuid(), os.Getgid(), textfmt.ShellQuote(dir))
		}
	}
	return &console.Problem{Saw: err.Error(), Why: "data with Persist=true is kept in the state directory", Err: err, Do: do}
}

// dirForMembers returns the directory in which a node with exact regions remembers its peers. If there is no
// usable state directory, it falls back to the runtime directory.
func (v *service) dirForMembers() string {
	if dir := v.options.namedStateDir(); dir != "" {
		return dir
	}
	dir, err := v.options.userStateDir(os.UserHomeDir)
	if err == nil {
		err = prepareDir(dir)
	}
	if err != nil {
		v.log.Warn("no state directory: the peers of exact regions are remembered in the runtime directory; set --dir", "error", err)
		return v.options.RuntimeDir
	}
	return dir
}

// prepareDir creates a directory if necessary. It fails if the directory is empty and read-only,
// like a mount point whose volume is missing.
func prepareDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if entries, _ := os.ReadDir(dir); len(entries) > 0 {
		return nil
	}
	probe, err := os.CreateTemp(dir, ".probe")
	if err != nil {
		return err
	}
	return errors.Join(probe.Close(), os.Remove(probe.Name()))
}

// namedStateDir returns the directory that the operator has chosen, or "".
func (o *Options) namedStateDir() string {
	ofSystemd, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":")
	dir := cmp.Or(o.StateDir, ofSystemd)
	if dir == "" && o.OwnRuntimeDir && !sysinfo.InMemory(o.RuntimeDir) {
		return o.RuntimeDir
	}
	return dir
}

// userStateDir returns the default state directory under XDG_STATE_HOME or the home directory. Root
// gets this default too, rather than /var/lib/lateral, because the packaged service could not read
// files that root had created there.
func (o *Options) userStateDir(homeDir func() (string, error)) (string, error) {
	base := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(base) {
		home, err := homeDir()
		if err != nil {
			return "", err
		}
		base = filepath.Join(home, ".local", "state")
	}
	if !o.OwnRuntimeDir {
		return filepath.Join(base, "lateral"), nil
	}
	// Include the runtime directory in the path, because several clusters on one machine may use
	// the same service names.
	runtimeDir, err := filepath.Abs(o.RuntimeDir)
	return filepath.Join(base, "lateral", runtimeDir), err
}

// homeOfAccount returns the user's home directory. Without $HOME it consults the user database, so
// that an init script gets the same result as a login shell.
func homeOfAccount() (string, error) {
	if home, err := os.UserHomeDir(); err == nil {
		return home, nil
	}
	account, err := user.LookupId(strconv.Itoa(os.Getuid()))
	if err != nil || account.HomeDir == "" {
		return "", errors.New("there is no default state directory, because this user has no home directory")
	}
	return account.HomeDir, nil
}
