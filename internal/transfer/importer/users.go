// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/internal/redis/acl"
	"lateral/internal/transfer/passthrough"
	"lateral/internal/transfer/profile"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/source"
)

// During a move the source decides every login. This file makes sure that neither the start of the move nor the switch
// changes who can log in.

func readProfile(ctx context.Context, c *source.Conn) (profile.Profile, error) {
	server, err := profile.ReadServer(func(requests ...[]string) ([]respclient.Reply, error) { return c.Pipeline(ctx, requests...) })
	// The lock of an earlier import is not a setting that the operator could want in Lateral.
	maps.DeleteFunc(server.Others, source.IsLockSetting)
	return server, err
}

// compareExactly returns the plan that gives the cluster the source's settings, and exactly its users.
func (j *importJob) compareExactly(ctx context.Context, c *source.Conn) (*profile.Plan, error) {
	server, err := readProfile(ctx, c)
	if err != nil {
		return nil, err
	}
	// The settings that are not copied were reported before the copy began, and would now include the lock.
	if j.deadlines != nil {
		server.Others = nil
	}
	plan, err := profile.Cluster{Conn: j.target.conn, Catalog: j.config.Settings.Catalog, Mirrors: true}.Compare(server)
	if err != nil {
		return nil, serviceError(err)
	}
	if len(plan.Obstacles) > 0 {
		return nil, errorWithRemedy("change that in the source; or "+onceRemedy, "%s", strings.Join(plan.Obstacles, "; "))
	}
	for _, text := range plan.Differences {
		if !slices.Contains(j.result.Differences, text) {
			j.result.Differences = append(j.result.Differences, text)
			j.config.Note(text)
		}
	}
	return plan, nil
}

const changesUsers = "This changes the users that are listed above, which cannot be undone."

// checkLogins refuses to begin a move that would admit a client which Lateral refuses, or lock out one that it admits.
func (j *importJob) checkLogins(ctx context.Context, c *source.Conn, access passthrough.Access) (*profile.Plan, error) {
	plan, err := j.compareExactly(ctx, c)
	if err != nil {
		return nil, err
	}
	hasPassword := func(u *acl.User) bool { return u.On && len(u.Passwords) > 0 }
	switch users := plan.SourceUsers; {
	case len(plan.Conflicts) > 0:
		return nil, errorWithRemedy("give both the same users and passwords, with ACL SETUSER and ACL DELUSER",
			"the source would decide every login, but %s", strings.Join(plan.Conflicts, "; "))
	// The relay cannot tell these users' clients from those that protected mode has to keep out.
	case access.IsProtected && users[acl.Default] != nil && users[acl.Default].NeedsNoPassword() && slices.ContainsFunc(users.Sorted(), hasPassword):
		return nil, errorWithRemedy("give the source's user default a password, or turn that user off",
			"the source's user default has no password, so the hosts could pass through no client from another machine, whatever its user")
	// A cluster that has no password and no users yet has no logins to keep.
	case !plan.ChangesUsers() || plan.IsUnprotected:
	case !j.config.Settings.Take:
		return nil, errorWithRemedy("add --settings to give Lateral the source's users and passwords",
			"the source would decide every login, but its users differ from Lateral's")
	default:
		j.effects, j.isRisky = append(j.effects, changesUsers), true
	}
	return plan, nil
}

// takeUsers gives the cluster the users of a plan from compareExactly.
func (j *importJob) takeUsers(plan *profile.Plan) error {
	if !plan.ChangesUsers() {
		return nil
	}
	j.target.changed = true
	if err := plan.ApplyUsers(); err != nil {
		return serviceError(err)
	}
	j.note("Lateral now has the source's users and passwords")
	return nil
}

// takeProfile gives the cluster the settings and users that the source has at this moment.
func (j *importJob) takeProfile(ctx context.Context, c *source.Conn) error {
	plan, err := j.compareExactly(ctx, c)
	if err != nil || !plan.Changes() {
		return err
	}
	// A cache may need more memory here, so the limit that comes with it may evict keys.
	j.target.mayEvict = j.target.mayEvict || plan.LimitsCache
	if err := plan.Apply(); err != nil {
		return fmt.Errorf("the source's settings and users cannot be copied: %w", err)
	}
	return nil
}
