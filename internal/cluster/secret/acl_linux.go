// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// Tags of entries in a POSIX access control list (linux/posix_acl.h).
const (
	aclOwner = 0x01
	aclUser  = 0x02
	aclMask  = 0x10
)

// maxACL is larger than any access control list that a file system stores.
const maxACL = 64 << 10

// checkACL inspects a file's POSIX access control list. ok is true if the file has a list that
// admits only the file's owner, root and u. named is true if the list grants u read access.
//
// systemd passes credentials to a service in this way (LoadCredential=). The files belong to root
// and have mode 0440, but their group bits are only the mask of the list.
func (u User) checkACL(path string) (named, ok bool) {
	b := make([]byte, maxACL)
	n, err := unix.Getxattr(path, "system.posix_acl_access", b)
	// The attribute is a 4-byte format version, which must be 2, followed by 8-byte entries of tag,
	// permissions and ID.
	if err != nil || n < 4 || (n-4)%8 != 0 || binary.LittleEndian.Uint32(b) != 2 {
		return false, false
	}
	// Find the mask first, because it limits the permissions of the other entries.
	mask := uint16(7)
	for e := b[4:n]; len(e) > 0; e = e[8:] {
		if binary.LittleEndian.Uint16(e) == aclMask {
			mask = binary.LittleEndian.Uint16(e[2:])
		}
	}
	for e := b[4:n]; len(e) > 0; e = e[8:] {
		tag, may, id := binary.LittleEndian.Uint16(e), binary.LittleEndian.Uint16(e[2:])&mask, binary.LittleEndian.Uint32(e[4:])
		switch {
		case tag == aclOwner, tag == aclMask, may == 0, tag == aclUser && id == 0:
		case tag == aclUser && User(id) == u:
			named = may&4 != 0
		default:
			return false, false
		}
	}
	return named, true
}

// hasACL reports whether a file has an access control list, which may admit more than its mode shows.
func hasACL(path string) bool {
	_, err := unix.Getxattr(path, "system.posix_acl_access", nil)
	return err == nil
}
