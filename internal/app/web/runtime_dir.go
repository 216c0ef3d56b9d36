// SPDX-License-Identifier: Apache-2.0

package web

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
)

// SystemDir is the directory for the sockets of system services: those that systemd starts
// (the unit's RuntimeDirectory), and those that root starts.
const SystemDir = "/run/lateral"

// RuntimeDir returns the directory for the sockets of this user's services. It uses the first of
// these that applies:
//
//   - asked, if it is not ""
//   - $LATERAL_RUNTIME_DIR
//   - SystemDir, for root
//   - $XDG_RUNTIME_DIR/lateral, or if the variable is unset, a private directory among the
//     temporary files. If only the other of these two has sockets, RuntimeDir may choose that one.
//
// $XDG_RUNTIME_DIR is ignored for root. systemd's PAM module sets it when root logs in by ssh, but
// not for a unit or under sudo, so root would look for its services in two different places.
func RuntimeDir(asked string) string {
	if asked != "" {
		return asked
	}
	if d := os.Getenv("LATERAL_RUNTIME_DIR"); d != "" {
		return d
	}
	if os.Getuid() == 0 {
		return SystemDir
	}
	user := strconv.Itoa(os.Getuid())
	return userDir(os.Getenv("XDG_RUNTIME_DIR"), "/run/user/"+user, filepath.Join(os.TempDir(), "lateral-"+user))
}

// userDir chooses the runtime directory of a user other than root. xdg is the value of
// $XDG_RUNTIME_DIR, usual is the value that it has in a login session, and temporary is the
// directory to use if it is unset.
//
// Cron does not set the variable, so cron jobs and login sessions would use different directories
// and not find each other's services. If only one of the two directories has sockets, userDir
// therefore uses that one.
func userDir(xdg, usual, temporary string) string {
	own, other := temporary, filepath.Join(usual, "lateral")
	switch xdg {
	case "":
	case usual:
		own, other = other, own
	default:
		return filepath.Join(xdg, "lateral")
	}
	if !hasSockets(own) && hasSockets(other) && CheckRuntimeDir(other) == nil {
		return other
	}
	return own
}

func hasSockets(dir string) bool {
	entries, _ := os.ReadDir(dir)
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return filepath.Ext(e.Name()) == ".sock" })
}

func makeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("runtime directory: %w", err)
	}
	return CheckRuntimeDir(dir)
}

// CheckRuntimeDir returns an error if other users could replace a service's socket in dir. A
// directory that does not exist yet is accepted.
func CheckRuntimeDir(dir string) error {
	st, err := os.Stat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("runtime directory: %w", err)
	case !st.IsDir():
		return fmt.Errorf("runtime directory %s is no directory", dir)
	case st.Mode().Perm()&0o022 != 0:
		return fmt.Errorf("runtime directory %s is writable by other users (%s), who could replace the sockets of services", dir, st.Mode().Perm())
	case !ownedByUs(st):
		return fmt.Errorf("runtime directory %s belongs to another user, who could replace the sockets of services", dir)
	}
	return nil
}
