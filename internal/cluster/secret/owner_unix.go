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

// UserOf returns the owner of a file, or Owner if that cannot be determined. For /proc/PID, it is
// the user that the process runs as.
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

// CheckPrivate returns an error if a file is accessible to other users, belongs to neither u nor
// root, or cannot be opened by u.
func (u User) CheckPrivate(path string, st fs.FileInfo) error {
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
	// Group permission bits are acceptable if they only reflect an ACL that admits no other user.
	if m&0o077 != 0 {
		alone := false
		if m&0o007 == 0 {
			named, alone = u.checkACL(path)
		}
		if !alone {
			return fmt.Errorf("%s: %w: its mode is %04o. Anyone who can read it has access; run: %s", path, ErrLoose, m, u.fixCommand(path, owner, "chmod 600 "+path))
		}
	}
	// The owner can read and change the file, so it must be u or root.
	switch {
	case owner == u, owner == 0 && named:
		return nil
	case owner == 0 && u == Me(): // this process has just opened the file, so it can read it
		return nil
	case owner == 0:
		return u.explainOpenError(path, &fs.PathError{Op: "open", Path: path, Err: fs.ErrPermission})
	}
	return fmt.Errorf("%s: %w: it belongs to user %d, this process runs as %d. %s", path, ErrLoose, owner, u, u.adviseOnForeignFile(path, owner, owner.name()))
}

// packageUser is the account under which the package's systemd unit runs Lateral.
const packageUser = "lateral"

// adviseOnForeignFile says what to do if u needs a secret file that belongs to another user. If root
// tries to use the packaged service's file, the operator most likely wants to start that service.
func (u User) adviseOnForeignFile(path string, owner User, ownerName string) string {
	if u == 0 && ownerName == packageUser {
		return "The file belongs to the packaged service, which does not run as root; to start that service, run: lateral start"
	}
	return "Its owner can read and change it; run: " + u.fixCommand(path, owner, "")
}

// name returns the user's login name, or "" if it is unknown.
func (u User) name() string {
	account, err := user.LookupId(strconv.Itoa(int(u)))
	if err != nil {
		return ""
	}
	return account.Username
}

// readsByGroup reports whether the file belongs to root and is read-only for one of u's groups.
// Kubernetes mounts a Secret this way (fsGroup), and Debian stores TLS keys this way (ssl-cert).
// Root's own group does not count, because many containers run in it.
func (u User) readsByGroup(path string, st fs.FileInfo) bool {
	s, ok := st.Sys().(*syscall.Stat_t)
	if !ok || s.Uid != 0 || s.Gid == 0 || st.Mode().Perm()&^0o200 != 0o440 {
		return false
	}
	return !hasACL(path) && u.inGroup(int(s.Gid))
}

func (u User) inGroup(gid int) bool {
	if u == Me() {
		groups, _ := os.Getgroups() // on an error, the primary group still counts
		return gid == os.Getegid() || slices.Contains(groups, gid)
	}
	account, err := user.LookupId(strconv.Itoa(int(u)))
	if err != nil {
		return false
	}
	groups, _ := account.GroupIds()
	return slices.Contains(groups, strconv.Itoa(gid))
}

// fixCommand returns a shell command that lets u read a secret file that belongs to owner.
// extraCommand, such as a chmod, is included if it is needed. A file of another non-root user is
// copied rather than taken over, because that user may still need it.
func (u User) fixCommand(path string, owner User, extraCommand string) string {
	run := fmt.Sprintf("chown %d %s", u, path)
	switch {
	case owner == u:
		return extraCommand
	case owner != 0:
		return fmt.Sprintf("install -m 600 -o %d %s %s.%d, and name that copy in the configuration", u, path, path, u)
	case extraCommand != "":
		run += " && " + extraCommand // without the chown, u could not read the file after the chmod
	}
	return run
}

// explainOpenError adds advice on the file's ownership to a permission error. It returns err
// unchanged if err is another kind of error, or if the user is unknown (Owner).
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

// checkWriteProtected returns an error if a user other than u or root could have changed the file.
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
