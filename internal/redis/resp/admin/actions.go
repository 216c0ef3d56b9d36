// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/settingstore"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/keyspace"
	"lateral/internal/transfer/restore"
)

// This file describes what clients have done to the cluster, for the dashboard's events. The texts
// are derived from the state before and after a change, and never from the request. They therefore
// contain no password, and an application that repeats its CONFIG SET at every start causes no event.

// An actionRecorder records an action of one client; see Config.RecordAction.
type actionRecorder func(kind, text string)

// authorOf describes a client for an event.
func authorOf(c *Client) string {
	if c.Trusted {
		return "the lateral command, or another client of the service's own socket"
	}
	return fmt.Sprintf("the user %s at %s", c.conn.User().Name, c.conn)
}

// actionsOf returns a recorder for the client, which stays valid after the client has gone.
func actionsOf(c *Client) actionRecorder {
	record, by := c.server.host.RecordAction, authorOf(c)
	return func(kind, text string) {
		if record != nil {
			record(kind, text, by)
		}
	}
}

// RecordAction records a flush or SWAPDB of the client that has changed keys, here or on the primary.
func (c *Client) RecordAction(a keyspace.Action) {
	switch host := c.server.host; a.Kind {
	case keyspace.ActionSwap:
		actionsOf(c)("swap", "databases "+a.Subject+" were swapped")
	case keyspace.ActionFlush:
		host.Logger.Info("a client has flushed "+textfmt.Region(a.Subject), "client", c.conn.String())
		if host.RecordFlush != nil {
			host.RecordFlush(a.Subject, cache.Stamp{Time: a.Time}, authorOf(c))
		}
	}
}

// settingChanges records the differences between two versions of the cluster's stored settings.
// Passwords and users are not among them.
func (record actionRecorder) settingChanges(before, after map[string]string) {
	for _, name := range namesInEither(before, after) {
		old, wasSet := before[name]
		switch value, isSet := after[name]; {
		case !isSet:
			record("setting", "the setting "+name+" was unset")
		case !wasSet || value != old:
			record.settingChange(name, value)
		}
	}
}

func (record actionRecorder) settingChange(name, value string) {
	record("setting", "the setting "+name+" was changed to "+cmp.Or(value, `""`))
}

// recordHostSetting records the new value of a setting that applies only to the client's host.
func recordHostSetting(c *Client, name, value string) {
	if host := c.server.host.Archive; host != nil {
		name += " of " + host.Name
	}
	actionsOf(c).settingChange(name, value)
}

// userChanges records the differences between two versions of the users. It does not show their
// rules, which name keys and channels.
func (record actionRecorder) userChanges(before, after acl.Users) {
	for _, name := range namesInEither(before, after) {
		old, u := before[name], after[name]
		switch {
		case old == nil:
			record("user", "the user "+name+" was created")
		case u == nil:
			record("user", "the user "+name+" was deleted")
		case old.String() == u.String():
		case old.NoPassword == u.NoPassword && slices.Equal(old.Passwords, u.Passwords):
			record("user", "the user "+name+" was changed")
		case old.WithPasswords().String() == u.WithPasswords().String():
			record("user", "the password of the user "+name+" was changed")
		default:
			record("user", "the password and the rules of the user "+name+" were changed")
		}
	}
}

func namesInEither[V any](a, b map[string]V) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(names)
	return slices.Compact(names)
}

// putRecorded stores entries, and records the settings and users that they change.
func (c *Client) putRecorded(ctx context.Context, l *settingstore.Lock, entries []settingstore.Entry) error {
	s, record := c.server, actionsOf(c)
	settings, users := s.host.Shared.All(settingstore.ConfigPrefix), s.host.Users.All()
	if err := c.conn.ChangeUsers(func() error { return l.Put(ctx, entries...) }); err != nil {
		return err
	}
	record.settingChanges(settings, s.host.Shared.All(settingstore.ConfigPrefix))
	record.userChanges(users, s.host.Users.All())
	return nil
}

// load records the end of an import or a restore, unless it failed without changing anything.
func (record actionRecorder) load(o restore.Options, status restore.Status) {
	if o.Incidental || (status.Error != "" && !status.Changed) {
		return
	}
	kind, text := "import", "an import"
	if o.Restores != "" {
		kind, text = "restore", "a restore of "+o.Restores
	}
	if status.Error != "" {
		record(kind, text+" failed after it had changed keys")
		return
	}
	parts := []string{text, "loaded", textfmt.Count(status.Keys, "key")}
	if o.Flush {
		parts = append(parts, "in place of the existing keys")
	}
	record(kind, strings.Join(parts, " "))
}
