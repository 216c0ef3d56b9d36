// SPDX-License-Identifier: Apache-2.0

//go:build linux

package secret

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"lateral/internal/testutil/lab"
)

// A root-owned file is accepted from a user who has already opened it, for example through an ACL.
// When root checks the same file on that user's behalf, it is reported as unreadable.
func TestRootsFile(t *testing.T) {
	if os.Getuid() != 0 {
		lab.Missing(t, "needs root, to change the user")
	}
	const nobody = 65534
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	st, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := User(nobody).CheckPrivate(path, st); !errors.Is(err, os.ErrPermission) {
		t.Errorf("check on behalf of nobody = %v, want ErrPermission", err)
	}
	if err := syscall.Seteuid(nobody); err != nil {
		t.Fatal(err)
	}
	err = Me().CheckPrivate(path, st)
	if err := syscall.Seteuid(0); err != nil {
		t.Fatal(err)
	}
	if err != nil {
		t.Errorf("check as nobody = %v, want nil", err)
	}
}

// systemd grants a service access to its credentials with an ACL, whose mask appears as the group bits
// of the mode. Such a file is accepted only if no other user can read it.
func TestFileWithACL(t *testing.T) {
	if os.Getuid() != 0 {
		lab.Missing(t, "needs root, to give a file to others")
	}
	const nobody, another = 65534, 65533
	entry := func(tag, may uint16, id uint32) []byte {
		b := binary.LittleEndian.AppendUint16(nil, tag)
		return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint16(b, may), id)
	}
	const none = ^uint32(0)
	for name, c := range map[string]struct {
		group, other uint16
		user         uint32
		owner        int
		says         string
	}{
		"the service":         {user: nobody},
		"another user":        {user: another, says: "run: chown 65534 "},
		"the group, too":      {user: nobody, group: 4, says: "its mode is 0440"},
		"everyone":            {user: nobody, other: 4, says: "its mode is 0444"},
		"another user's file": {user: nobody, owner: another, says: "run: install -m 600 -o 65534 "},
	} {
		path := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(path, nil, 0o400); err != nil {
			t.Fatal(err)
		}
		list := binary.LittleEndian.AppendUint32(nil, 2)
		for _, e := range [][]byte{entry(1, 4, none), entry(2, 4, c.user), entry(4, c.group, none), entry(16, 4, none), entry(32, c.other, none)} {
			list = append(list, e...)
		}
		if err := unix.Setxattr(path, "system.posix_acl_access", list, 0); err != nil {
			lab.Missing(t, "needs a file system with access lists: "+err.Error())
		}
		if err := os.Chown(path, c.owner, 0); err != nil {
			t.Fatal(err)
		}
		st, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := User(nobody).CheckPrivate(path, st); (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s (mode %v): CheckPrivate = %v, want error text %q", name, st.Mode(), err, c.says)
		}
	}
}

// A root-owned file that only the service's group can read is accepted. Kubernetes mounts Secrets that
// way with fsGroup.
func TestSecretOfKubernetes(t *testing.T) {
	const nobody, nogroup = 65534, 65534
	if os.Getuid() != 0 || !User(nobody).inGroup(nogroup) {
		lab.Missing(t, "needs root, to give a file to others, and the user nobody")
	}
	for name, c := range map[string]struct {
		owner, group int
		mode         os.FileMode
		taken        bool
	}{
		"its group":           {0, nogroup, 0o440, true},
		"a TLS key of Debian": {0, nogroup, 0o640, true},
		"another group":       {0, nogroup - 1, 0o440, false},
		"another user's file": {nobody - 1, nogroup, 0o440, false},
		"the group may write": {0, nogroup, 0o460, false},
		"everyone may read":   {0, nogroup, 0o444, false},
	} {
		path := filepath.Join(t.TempDir(), "secret")
		if err := errors.Join(os.WriteFile(path, nil, 0o400), os.Chown(path, c.owner, c.group), os.Chmod(path, c.mode)); err != nil {
			t.Fatal(err)
		}
		st, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := User(nobody).CheckPrivate(path, st); (err == nil) != c.taken {
			t.Errorf("%s: CheckPrivate = %v, want accepted: %t", name, err, c.taken)
		}
	}
}

func TestRootIsAdvisedToStartThePackagedService(t *testing.T) {
	for _, x := range []struct {
		user        User
		owner, want string
	}{{0, packageUser, "run: lateral start"}, {0, "anna", "run: install "}, {1000, packageUser, "run: install "}} {
		if got := x.user.adviseOnForeignFile("cluster.secret", 999, x.owner); !strings.Contains(got, x.want) {
			t.Errorf("advice for %+v = %s, want it to contain %q", x, got, x.want)
		}
	}
}
