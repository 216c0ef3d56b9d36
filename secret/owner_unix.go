// SPDX-License-Identifier: Apache-2.0

//go:build unix

package secret

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"slices"
	"strconv"
	"syscall"
)

// Me is the user of this process.
func Me() User { return User(os.Geteuid()) }

// UserOf returns the owner of a file: for /proc/PID, the user that a process runs as.
func UserOf(path string) User {
	st, err := os.Stat(path)
	if err != nil {
		return Owner
	}
	if s, ok := st.Sys().(*syscall.Stat_t); ok {
		return User(s.Uid)
	}
	return Owner
}

// checkPrivate refuses a file that others than its owner may read or write, whose owner is neither
// the user nor root, or that the user may not open.
func (u User) checkPrivate(path string, st fs.FileInfo) error {
	owner := u
	if s, ok := st.Sys().(*syscall.Stat_t); ok {
		owner = User(s.Uid)
	}
	if u == Owner {
		u = owner
	}
	m, named := st.Mode().Perm(), false
	if u.readsByGroup(path, st) {
		return nil
	}
	if m&0o077 != 0 {
		alone := false
		if m&0o007 == 0 {
			named, alone = u.checkACL(path)
		}
		if !alone {
			return fmt.Errorf("%s: %w: its mode is %04o. Anyone who can read it has access; run: %s", path, ErrLoose, m, u.fixCommand(path, owner, "chmod 600 "+path))
		}
	}
	switch {
	case owner == u, owner == 0 && named:
		return nil
	case owner == 0 && u == Me(): // the process has just opened it
		return nil
	case owner == 0:
		return u.explainOpenError(path, &fs.PathError{Op: "open", Path: path, Err: fs.ErrPermission})
	}
	return fmt.Errorf("%s: %w: it belongs to user %d, this process runs as %d. Its owner can read and change it; run: %s", path, ErrLoose, owner, u, u.fixCommand(path, owner, ""))
}

// readsByGroup reports whether root has given a file to a group of the user, for reading only.
// Kubernetes mounts a Secret so (fsGroup), and Debian keeps TLS keys so (ssl-cert). Root's own group
// does not count: many containers run in it.
func (u User) readsByGroup(path string, st fs.FileInfo) bool {
	s, ok := st.Sys().(*syscall.Stat_t)
	if !ok || s.Uid != 0 || s.Gid == 0 || st.Mode().Perm()&^0o200 != 0o440 {
		return false
	}
	return !hasACL(path) && u.inGroup(int(s.Gid))
}

func (u User) inGroup(gid int) bool {
	if u == Me() {
		groups, _ := os.Getgroups() // without them the primary group still counts
		return gid == os.Getegid() || slices.Contains(groups, gid)
	}
	account, err := user.LookupId(strconv.Itoa(int(u)))
	if err != nil {
		return false
	}
	groups, _ := account.GroupIds()
	return slices.Contains(groups, strconv.Itoa(gid))
}

// fixCommand returns the command that lets a user read owner's file of secrets, combined with more.
// Another user's file is copied: that user may need it.
func (u User) fixCommand(path string, owner User, more string) string {
	run := fmt.Sprintf("chown %d %s", u, path)
	switch {
	case owner == u:
		return more
	case owner != 0:
		return fmt.Sprintf("install -m 600 -o %d %s %s.%d, and name that copy in the configuration", u, path, path, u)
	case more != "":
		run += " && " + more // the user could not read it otherwise
	}
	return run
}

// explainOpenError says which user must own a file that cannot be opened.
func (u User) explainOpenError(path string, err error) error {
	if u == Owner || !errors.Is(err, fs.ErrPermission) {
		return err
	}
	owner := User(0)
	if o := UserOf(path); o != Owner {
		owner = o
	}
	return fmt.Errorf("%w: the process runs as user %d, and a secret file is readable only by its owner; run: %s", err, u, u.fixCommand(path, owner, ""))
}

// checkWriteProtected refuses a file that others than the user or root could have changed.
func (u User) checkWriteProtected(path string, st fs.FileInfo) error {
	if m := st.Mode().Perm(); m&0o022 != 0 {
		return fmt.Errorf("%s: %w: its mode is %04o. Anyone who can write it can become a peer; run: chmod go-w %s", path, ErrWritable, m, path)
	}
	if s, ok := st.Sys().(*syscall.Stat_t); ok && u != Owner && s.Uid != 0 && User(s.Uid) != u {
		return fmt.Errorf("%s: %w: it belongs to user %d, this process runs as %d. Anyone who can write it can become a peer; run: chown root %s",
			path, ErrWritable, s.Uid, u, path)
	}
	return nil
}

// keepOwner gives a new file the owner of the old one, if permitted.
func keepOwner(path string, old fs.FileInfo) {
	if s, ok := old.Sys().(*syscall.Stat_t); ok {
		os.Lchown(path, int(s.Uid), int(s.Gid))
	}
}
