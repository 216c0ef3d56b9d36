// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"strings"

	"lateral/internal/db/shared"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/library"
	"lateral/internal/redis/resp/users"
	"lateral/internal/redis/setting"
)

// A settingsDraft holds a transaction's changes of settings and users. The transaction's later CONFIG, ACL and
// AUTH commands see them. They take effect only when StoreChanges has stored them, so that no other client sees
// a change that a crash could undo.
type settingsDraft struct {
	settings  *shared.Draft
	users     *users.Table
	committed bool
	kills     [][][]byte // see Aftermath
}

// An Aftermath is what remains to be done about the connections once a transaction's changes are in force.
type Aftermath struct {
	// Kills holds the arguments of CLIENT KILL commands to run on all hosts. They close the connections that
	// have logged in under the old rules, although the transaction has already ended their access.
	Kills [][][]byte
	// IsDropped is set if the transaction was discarded, so that its draft never took effect.
	IsDropped bool
}

// RepeatKill has a CLIENT KILL repeated after the running transaction's changes have taken effect, if there are any.
// A killed client could otherwise log in again just before that.
func (c *Client) RepeatKill(args [][]byte) {
	if c.draft != nil {
		c.draft.kills = append(c.draft.kills, args)
	}
}

// Users returns the users as the running command sees them.
func (c *Client) Users() *users.Table {
	if c.draft != nil {
		return c.draft.users
	}
	return c.server.host.Users
}

// valueOf returns a setting as the running command sees it.
func (c *Client) valueOf(row *setting.Setting) setting.Value {
	value := c.server.host.Settings.Get(row)
	if text, isDrafted := c.draftedOptions()[row.Name]; isDrafted {
		value, _ = row.Parse(text, value) // CONFIG SET has validated the text
	}
	return value
}

// draftedOptions returns the options that the running transaction has changed, as CONFIG GET shows them.
func (c *Client) draftedOptions() map[string]string {
	if c.draft == nil {
		return nil
	}
	options := map[string]string{setting.RequirePass.Name: shownPassword(c.draft.users.Named(acl.Default))}
	for _, e := range c.draft.settings.Written() {
		if name, isOption := strings.CutPrefix(e.Name, shared.ConfigPrefix); isOption {
			options[name] = e.Value
			if alias := setting.Lookup(name).Alias; alias != "" {
				options[alias] = e.Value
			}
		}
	}
	return options
}

// putDraft adds entries to the draft of the running transaction.
func (c *Client) putDraft(entries ...shared.Entry) error {
	d := c.draft
	if d == nil {
		d = &settingsDraft{settings: c.server.host.Shared.Draft()}
		// If there is no commit to wait for, the primary has already committed the transaction.
		d.committed = !c.session.Transaction().AtCommit(0, func() { d.committed = true })
	}
	if err := d.settings.Put(entries...); err != nil {
		return err
	}
	c.draft, d.users = d, c.Users().With(d.settings)
	// If the transaction creates a deleted user again, the hosts see only a change of its rules, which closes no connection.
	for _, e := range entries {
		if name, isUser := strings.CutPrefix(e.Name, users.UserPrefix); isUser && e.Value == "" {
			c.RepeatKill([][]byte{[]byte("user"), []byte(name), []byte("skipme"), []byte("no")})
		}
	}
	return nil
}

// StoreChanges stores the changes that a transaction has made to settings, users and libraries, all or none, and
// waits until they are in force on all hosts. If that fails, the reply of EXEC must not be sent.
func (c *Client) StoreChanges() (after Aftermath, _ error) {
	var entries []shared.Entry
	if d := c.draft; d != nil && d.committed {
		entries, after.Kills = d.settings.Written(), d.kills
	} else {
		after.IsDropped = d != nil
	}
	c.draft = nil
	libraries := c.runner.TakeDraft()
	if libraries.Committed {
		entries = append(entries, library.Entries(libraries.Before, libraries.After, c.execLock.Unsettled())...)
	} else if len(entries) == 0 {
		return after, nil
	}
	return after, c.wait(library.ChangeTimeout, func(ctx context.Context) error {
		if err := c.putRecorded(ctx, c.execLock, entries); err != nil {
			return err
		}
		return c.server.host.Shared.Replicate(ctx)
	})
}
