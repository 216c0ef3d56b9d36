// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"crypto/sha256"
	"errors"
	"slices"

	"lateral/internal/base/textfmt"
	"lateral/internal/redis/acl"
	"lateral/internal/transfer/profile"
)

// This file keeps an import from copying the keys of a server or a backup that needs a login into a
// cluster that needs none. The cluster gets the source's password before it gets the first key.

// A protection is the password that an open cluster gets from a protected source.
type protection struct {
	hashes []string // ACL rules that add the passwords; nil if the source has none that could be copied
	origin string   // describes the password to the operator
	isFile bool     // the source is a file, and not a server that may get more keys
}

// protectionOf returns the password that protects a source, or nil if the source admits anyone.
// login is the password with which the import has logged in, and may be empty.
func protectionOf(source profile.Profile, login string, catalog *acl.Catalog) *protection {
	rules, isListed := source.Users[acl.Default]
	u, err := acl.Parser{Catalog: catalog}.New(acl.Default, rules...)
	switch isKnown := isListed && err == nil; {
	case isKnown && u.On && len(u.Passwords) > 0:
		return &protection{hashes: u.Hashes("#"), origin: "the source's password"}
	case isKnown && !u.On && login == "": // a backup of a cluster that admits only named users
		return &protection{}
	case isKnown && u.NeedsNoPassword() && !u.Restricted, login == "":
		return nil
	}
	// The source hides its users, or lets only named users at its keys.
	u = catalog.Unrestricted().WithPasswords(sha256.Sum256([]byte(login)))
	return &protection{hashes: u.Hashes("#"), origin: "the password with which this import has logged in to the source"}
}

// planProtection decides whether the cluster needs the source's password.
func (j *importJob) planProtection(source profile.Profile, login string, isFile bool) error {
	needed := protectionOf(source, login, j.config.Settings.Catalog)
	// With --settings, a default user without a password is copied together with its restrictions.
	if needed == nil || (j.config.Settings.Take && (needed.hashes == nil || slices.Contains(source.Users[acl.Default], "nopass"))) {
		return nil
	}
	isOpen, err := profile.Cluster{Conn: j.target.conn, Catalog: j.config.Settings.Catalog}.IsOpen()
	if err != nil {
		return serviceError(err)
	}
	if isOpen {
		j.protection, needed.isFile = needed, isFile
	}
	return nil
}

// checkProtection decides about the planned password, now that the extent of the load is known. It drops the
// password if a file contributes nothing, and refuses the load if the password would lock out the applications
// of keys that the cluster keeps. Otherwise it returns the effects for Config.Confirm.
func (c *fileCensus) checkProtection(existing Policy, affected []string) (effects []string, err error) {
	j, p := c.job, c.job.protection
	if p == nil || j.config.Settings.Take { // the operator confirms the password with the other settings
		return nil, nil
	}
	loads := c.loadsLibraries()
	kept := 0
	for name, r := range j.target.layout.Regions {
		isAffected := slices.Contains(affected, name)
		loads = loads || (isAffected && c.keys[name] > 0)
		if !isAffected || existing != Flush {
			kept += r.Keys
		}
	}
	switch {
	case p.isFile && !loads:
		j.protection = nil
		return nil, nil
	case p.hashes == nil:
		return nil, errorWithRemedy("add --settings to copy its users, or set a password with lateral config set requirepass -",
			"the source admits only named users, but Lateral needs no password")
	case kept > 0:
		return nil, errorWithRemedy("set a password with lateral config set requirepass -, and give it to the applications that use Lateral",
			"the source needs a password, but Lateral needs none and already has %s", textfmt.Count(kept, "key"))
	}
	return []string{"Lateral has no password, and gets " + p.origin + ". New connections without it are refused on all hosts."}, nil
}

// withProtection sets the planned password, if there is one, and then calls storeKeys. It removes
// the password again if storeKeys fails without having changed the cluster.
func (j *importJob) withProtection(storeKeys func() error) error {
	p := j.protection
	if p == nil {
		return storeKeys()
	}
	j.protection = nil
	if _, err := j.target.do(slices.Concat([]string{"ACL", "SETUSER", acl.Default, "resetpass"}, p.hashes)...); err != nil {
		return err
	}
	err := storeKeys()
	if err != nil && !j.target.changed {
		_, notRemoved := j.target.do("LATERAL.CONFIG", "unset", "requirepass")
		return errors.Join(err, notRemoved)
	}
	if !j.config.Settings.Take {
		j.note("Lateral had no password, and now needs %s; an undo keeps it, and lateral config unset requirepass removes it", p.origin)
	}
	return err
}
