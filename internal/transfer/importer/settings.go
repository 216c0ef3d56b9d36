// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"errors"
	"io"
	"strings"

	"lateral/internal/redis/acl"
	"lateral/internal/transfer/profile"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/source"
)

// Settings makes an import compare the source's settings and users with the cluster's. The
// comparison happens before the first change, so that the operator can still stop. If Take is set,
// the settings and users are applied after the keys, so that a rejected load leaves them unchanged.
type Settings struct {
	Catalog *acl.Catalog
	Take    bool
}

const settingsByHand = "leave out --settings, and use lateral config set and ACL SETUSER"

func (j *importJob) compareServer(ctx context.Context, c *source.Conn) error {
	if j.config.Settings == nil {
		return nil
	}
	server, err := readProfile(ctx, c)
	if err != nil {
		return err
	}
	if err := j.planProtection(server, c.Password, false); err != nil {
		return err
	}
	return j.compareSettings(server)
}

func (j *importJob) compareFile(file io.Reader) error {
	if j.config.Settings == nil {
		return nil
	}
	source, err := profile.ReadFile(file)
	switch {
	case err != nil:
		return err
	case !source.IsEmpty():
		if err := j.planProtection(source, "", true); err != nil {
			return err
		}
		return j.compareSettings(source)
	case j.config.Settings.Take:
		return errorWithRemedy(settingsByHand, "the source has no settings or users; only a running server and Lateral's backups have them")
	case j.config.Scope == nil:
		j.note("the source has no settings or users, so check maxmemory-policy, notify-keyspace-events and the passwords yourself")
	}
	return nil
}

func (j *importJob) compareSettings(source profile.Profile) error {
	take := j.config.Settings.Take
	source.Partial = source.Partial || j.config.IsMerge()
	plan, err := profile.Cluster{Conn: j.target.conn, Catalog: j.config.Settings.Catalog}.Compare(source)
	// A service that refuses the comparison can still load the keys.
	if _, refused := errors.AsType[respclient.Error](err); refused && !take {
		j.note("settings and users are not compared, because the service answers: %v", err)
		return nil
	}
	if err != nil {
		return serviceError(err)
	}
	if take && len(plan.Obstacles) > 0 {
		return errorWithRemedy(settingsByHand, "%s", strings.Join(plan.Obstacles, "; "))
	}
	j.result.Differences = append(plan.Differences, plan.Obstacles...)
	for _, text := range j.result.Differences {
		j.config.Note(text)
	}
	switch {
	case !plan.Changes():
	case take:
		j.settings = plan
	case len(plan.Obstacles) == 0 && len(j.config.Databases) == 0:
		j.note("--settings would copy these settings and users")
	}
	return nil
}

// takeSettings applies the planned changes to settings and users.
func (j *importJob) takeSettings() error {
	plan := j.settings
	if plan == nil {
		return nil
	}
	j.target.changed = true
	if err := plan.Apply(); err != nil {
		return errorWithRemedy("see lateral status, and repeat the command", "%w: %w", ErrSettings, err)
	}
	j.note("the settings and users of the source have been copied")
	return nil
}

// ErrSettings is wrapped by the error of an import that has loaded the keys but failed to apply the
// settings.
var ErrSettings = errors.New("the keys are loaded, but not all settings and users have been copied")
