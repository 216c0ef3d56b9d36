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

// RuntimeDir returns the directory for the sockets of this user's services. It is asked, if
// that is not "", else $LATERAL_RUNTIME_DIR, for root SystemDir, lateral in $XDG_RUNTIME_DIR,
// or a private directory among the temporary files; of these two, the one that has sockets.
//
// For root $XDG_RUNTIME_DIR is ignored. systemd's PAM module sets it when root logs in by ssh,
// and not when a unit is started or sudo is used: the same user would look for services in two
// places.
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

// userDir lets cron, which does not set $XDG_RUNTIME_DIR, and a login find each other's services. usual is the
// value that a login has.
func userDir(xdg, usual, temporary string) string {
	own, other := temporary, filepath.Join(usual, "lateral")
	switch xdg {
	case "":
	case usual:
		own, other = other, own
	default:
		return filepath.Join(xdg, "lateral")
	}
	if !hasSockets(own) && hasSockets(other) && checkRuntimeDir(other) == nil {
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
	return checkRuntimeDir(dir)
}

// checkRuntimeDir refuses a directory in which other users could replace the socket of a service. One
// that does not exist is accepted.
func checkRuntimeDir(dir string) error {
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
