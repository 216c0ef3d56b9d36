// SPDX-License-Identifier: Apache-2.0

package preflight

import (
	"os/user"
	"strconv"
)

// An Account is a system user, with the groups that systemd gives to the user's services.
type Account struct {
	Name     string
	UID, GID int
	Groups   []int
}

// LookupAccount returns the account with the given name, or nil if there is no such user.
func LookupAccount(name string) *Account {
	u, err := user.Lookup(name)
	if err != nil {
		return nil
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	if uidErr != nil || gidErr != nil {
		return nil // Windows has no numeric IDs
	}
	a := &Account{Name: name, UID: uid, GID: gid}
	groups, _ := u.GroupIds() // on an error, only the primary group is used
	for _, text := range groups {
		if id, err := strconv.Atoi(text); err == nil {
			a.Groups = append(a.Groups, id)
		}
	}
	return a
}

// lookupID returns the account with the given user ID, or nil if there is no such user.
func lookupID(uid int) *Account {
	u, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return nil
	}
	return LookupAccount(u.Username)
}
