// SPDX-License-Identifier: Apache-2.0

package witnessadmin

import (
	"encoding/json"
	"errors"

	"lateral/internal/base/role"
	"lateral/internal/db/shared"
)

// This file keeps the URL, which contains the password, away from the hosts that never connect to the SQL server.

var errNoURL = errors.New("this host has not received the URL, which only hosts with all keys store")

// WithoutURL returns an entry of the shared settings without the URL of the SQL witness. Any other entry is unchanged.
//
// The result keeps the version. It loses against the whole entry in every release, because equal versions are decided by
// the greater value, and {"url" is greater than {"server".
func WithoutURL(e shared.Entry) shared.Entry {
	if e.Name != witnessEntry || e.Unset {
		return e
	}
	var s Setting
	json.Unmarshal([]byte(e.Value), &s) // an unreadable entry becomes an empty setting
	s.URL = ""
	text, _ := json.Marshal(s) // strings cannot fail
	e.Value = string(text)
	return e
}

// needsURL reports whether this host may have to connect to the SQL server.
func (a *Admin) needsURL() bool {
	return a.config.Replicator.Role() == role.Full && !a.config.Replicator.IsLight() && !a.hasLeft.Load()
}

// ForgetURL deletes the URL from the settings file of a host that leaves its cluster.
func (a *Admin) ForgetURL() error {
	a.hasLeft.Store(true)
	return a.dropNeedlessURL()
}

// dropNeedlessURL rewrites the settings file once this host does not need the URL. The file has the URL if the host has
// just been removed or has changed its kind. A file that release a7161a0a has written always has it.
func (a *Admin) dropNeedlessURL() error {
	if s, _ := Stored(a.config.Shared); s.URL == "" || a.needsURL() || a.hasDroppedURL.Load() {
		return nil
	}
	err := a.config.Shared.Rewrite()
	a.hasDroppedURL.Store(err == nil)
	return err
}

// linksAreUnencrypted reports whether a link between the hosts may lack TLS.
func (a *Admin) linksAreUnencrypted() bool {
	c := a.config.Mesh.Config()
	return c.Guard == nil || c.AllowPlain
}
