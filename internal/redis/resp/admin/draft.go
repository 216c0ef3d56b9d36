// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"slices"
	"strings"

	"lateral/internal/db/settingstore"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/library"
	"lateral/internal/redis/setting"
)

// A settingsDraft holds a transaction's changes of settings and users. The transaction's later CONFIG, ACL and
// AUTH commands see them. They take effect only when StoreChanges has stored them, so that no other client sees
// a change that a crash could undo.
type settingsDraft struct {
	settings  *settingstore.Draft
	users     *acl.Table
	committed bool
	deletions []settingstore.Entry // of the users that the transaction has deleted
}

// An Outcome says what has become of a transaction's draft.
type Outcome struct {
	ChangedUsers bool
	IsDropped    bool // the transaction was discarded, so its draft never took effect
}

// Users returns the users as the running command sees them.
func (c *Client) Users() *acl.Table {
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
		if name, isOption := strings.CutPrefix(e.Name, settingstore.ConfigPrefix); isOption {
			options[name] = e.Value
			if alias := setting.Lookup(name).Alias; alias != "" {
				options[alias] = e.Value
			}
		}
	}
	return options
}

// putDraft adds entries to the draft of the running transaction.
func (c *Client) putDraft(entries ...settingstore.Entry) error {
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
	for _, e := range entries {
		if strings.HasPrefix(e.Name, acl.UserPrefix) && e.Value == "" {
			d.deletions = append(d.deletions, e)
		}
	}
	return nil
}

// recreatedUsers returns the deletions of the users that the transaction has created again.
func (d *settingsDraft) recreatedUsers() []settingstore.Entry {
	return slices.DeleteFunc(slices.Clone(d.deletions), func(e settingstore.Entry) bool {
		rules, _ := d.settings.Get(e.Name)
		return rules == ""
	})
}

// StoreChanges stores the changes that a transaction has made to settings, users and libraries, and waits until
// they are in force on all hosts. If that fails, the reply of EXEC must not be sent.
func (c *Client) StoreChanges() (outcome Outcome, _ error) {
	var deletions, entries []settingstore.Entry
	if d := c.draft; d != nil && d.committed {
		deletions, entries = d.recreatedUsers(), d.settings.Written()
	} else {
		outcome.IsDropped = d != nil
	}
	c.draft, outcome.ChangedUsers = nil, slices.ContainsFunc(entries, changesUsers)
	libraries := c.runner.TakeDraft()
	if libraries.Committed {
		entries = append(entries, library.Entries(libraries.Before, libraries.After, c.execLock.Unsettled())...)
	} else if len(entries) == 0 {
		return outcome, nil
	}
	return outcome, c.wait(library.ChangeTimeout, func(ctx context.Context) error {
		// Delete a recreated user in a change of its own. The hosts would otherwise see only new rules, and keep
		// the connections of the deleted user. Everything else takes effect at once.
		for _, change := range [][]settingstore.Entry{deletions, entries} {
			if err := c.putRecorded(ctx, c.execLock, change); err != nil {
				return err
			}
		}
		return c.server.host.Shared.Replicate(ctx)
	})
}
