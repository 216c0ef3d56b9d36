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
}

// protectionOf returns the password that protects a source, or nil if the source admits anyone.
// login is the password with which the import has logged in, and may be empty.
func protectionOf(source profile.Profile, login string, catalog *acl.Catalog) *protection {
	rules, isListed := source.Users[acl.Default]
	u, err := acl.Parser{Catalog: catalog}.New(acl.Default, rules...)
	switch isKnown := isListed && err == nil; {
	case isKnown && u.On && len(u.Passwords) > 0:
		return &protection{u.Hashes("#"), "the source's password"}
	case isKnown && !u.On && login == "": // a backup of a cluster that admits only named users
		return &protection{}
	case isKnown && u.NeedsNoPassword() && !u.Restricted, login == "":
		return nil
	}
	// The source hides its users, or lets only named users at its keys.
	u = catalog.Unrestricted().WithPasswords(sha256.Sum256([]byte(login)))
	return &protection{u.Hashes("#"), "the password with which this import has logged in to the source"}
}

// planProtection decides whether the cluster needs the source's password. It refuses the import if
// that password would lock out the applications that already use the cluster.
func (j *importJob) planProtection(source profile.Profile, login string) error {
	needed := protectionOf(source, login, j.config.Settings.Catalog)
	// With --settings, a default user without a password is copied together with its restrictions.
	if needed == nil || (j.config.Settings.Take && slices.Contains(source.Users[acl.Default], "nopass")) {
		return nil
	}
	isOpen, err := profile.Cluster{Conn: j.target.conn, Catalog: j.config.Settings.Catalog}.IsOpen()
	if err != nil {
		return serviceError(err)
	}
	switch {
	case !isOpen, needed.hashes == nil && j.config.Settings.Take:
		return nil
	case needed.hashes == nil:
		return errorWithRemedy("add --settings to copy its users, or set a password with lateral config set requirepass -",
			"the source admits only named users, but Lateral needs no password")
	}
	keys := j.target.countKeys()
	clearsAll := j.config.Existing == Flush && !j.config.IsMerge()
	if keys > 0 && !clearsAll && !j.config.Settings.Take {
		return errorWithRemedy("set a password with lateral config set requirepass -, and give it to the applications that use Lateral",
			"the source needs a password, but Lateral needs none and already has %s", textfmt.Count(keys, "key"))
	}
	j.protection = needed
	return nil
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
		j.note("Lateral had no password, and now needs %s", p.origin)
	}
	return err
}
