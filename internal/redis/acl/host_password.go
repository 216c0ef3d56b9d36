// SPDX-License-Identifier: Apache-2.0

package acl

import (
	"context"
	"encoding/json"
	"time"

	"lateral/internal/db/settingstore"
)

// All hosts serve the same keys, so a password in one host's flags or files must protect the other
// hosts too. Such a host publishes the password's hash in the shared settings, and every host that
// has no password of its own demands the published one. A password from CONFIG SET overrides both.
//
// The published password stays when its host loses the flag or leaves, because a slip on one host
// must not open the others. "lateral config unset requirepass" removes it. Only a host that is
// alone drops its password together with the flag, as Redis does.

// HostPasswordSetting is the name of the shared setting that holds a hostPassword as JSON.
const HostPasswordSetting = "host-password"

// A hostPassword is the login of the default user in one host's flags and files.
type hostPassword struct {
	Host uint64 `json:"host"`
	Name string `json:"name"` // the name of the host, for the operator
	// Rules holds the encoded ACL rules that set the passwords. They set none if the host has
	// disabled the default user.
	Rules string `json:"rules"`
}

// decodeHostPassword returns the zero hostPassword if text is empty.
func decodeHostPassword(text string) (p hostPassword) {
	json.Unmarshal([]byte(text), &p) // only PublishPassword writes the setting
	return p
}

// OwnLogin returns the value of hostPassword.Rules for this host, or "" if its flags and files let
// clients in without a login.
func (t *Table) OwnLogin() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.usersOf(t.own)[Default]
	switch {
	case u.NeedsNoPassword():
		return ""
	case !u.On:
		u = u.WithPasswords()
	}
	return passwordRules(u)
}

// droppedPassword returns the value of HostPasswordSetting if this host has published it in an earlier
// run, is alone, and has lost the flag since. Otherwise it returns "".
func (t *Table) droppedPassword() string {
	o := t.replicator
	text, _ := t.store.Get(HostPasswordSetting)
	if text == "" || o == nil || !o.HasView() || t.OwnLogin() != "" {
		return ""
	}
	if len(o.View().Hosts) > 1 || decodeHostPassword(text).Host != uint64(o.Self()) {
		return ""
	}
	return text
}

// passwordToPublish returns the change that HostPasswordSetting needs, if any. As with the eviction
// flags, the primary's password replaces that of another host, and an ephemeral host publishes only
// while it is the primary. A light host never publishes.
func (t *Table) passwordToPublish() []settingstore.Entry {
	o, rules := t.replicator, t.OwnLogin()
	text, exists := t.store.Get(HostPasswordSetting)
	if rules == "" && exists && text == t.dropped {
		return []settingstore.Entry{{Name: HostPasswordSetting, Unset: true}}
	}
	if rules == "" || o.IsLight() {
		return nil
	}
	self, published := o.View().Host(o.Self()), decodeHostPassword(text)
	counts := o.IsActivePrimary() || published.Host == uint64(self.ID) || (!exists && !self.Ephemeral)
	if !counts || published.Rules == rules {
		return nil
	}
	value, _ := json.Marshal(hostPassword{uint64(self.ID), self.Name, rules}) // strings and numbers cannot fail
	return []settingstore.Entry{{Name: HostPasswordSetting, Value: string(value)}}
}

// PublishPassword keeps HostPasswordSetting up to date until ctx is done.
func (t *Table) PublishPassword(ctx context.Context) {
	for o := t.replicator; o != nil && ctx.Err() == nil; {
		roleChanged := o.RoleChanged()
		var retry <-chan time.Time
		if o.Reads.HasLease() && len(t.passwordToPublish()) > 0 {
			attempt, cancel := context.WithTimeout(ctx, settingstore.ChangeTimeout)
			err := t.store.Change(attempt, func() ([]settingstore.Entry, error) { return t.passwordToPublish(), nil })
			cancel()
			if err != nil {
				t.log.Debug("this host's password is not published yet", "error", err)
				retry = time.After(time.Second)
			}
		}
		select {
		case <-ctx.Done():
		case <-roleChanged:
		case <-t.rebuilt:
		case <-retry:
		}
	}
}

// PasswordHost returns the name of the host whose flags or files have set the cluster's password.
func (t *Table) PasswordHost() string {
	text, _ := t.store.Get(HostPasswordSetting)
	return decodeHostPassword(text).Name
}
