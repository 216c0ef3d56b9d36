// SPDX-License-Identifier: Apache-2.0

package preflight

import (
	"os/user"
	"strconv"
)

// An Account is a user with the groups that systemd gives it.
type Account struct {
	Name     string
	UID, GID int
	Groups   []int
}

// LookupAccount returns nil if there is no such user.
func LookupAccount(name string) *Account {
	u, err := user.Lookup(name)
	if err != nil {
		return nil
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	if uidErr != nil || gidErr != nil {
		return nil // Windows has no numbers
	}
	a := &Account{Name: name, UID: uid, GID: gid}
	groups, _ := u.GroupIds() // without them the primary group still counts
	for _, text := range groups {
		if id, err := strconv.Atoi(text); err == nil {
			a.Groups = append(a.Groups, id)
		}
	}
	return a
}

// lookupID is LookupAccount for the number of a user.
func lookupID(uid int) *Account {
	u, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return nil
	}
	return LookupAccount(u.Username)
}
