// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/shared"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/redis/command"
	"lateral/internal/redis/setting"
	"lateral/internal/redis/wire"
)

// StoredSettings returns the settings stored in the cluster, in the form that CONFIG GET shows.
func StoredSettings(store *shared.Store) map[string]string {
	stored := store.All(shared.ConfigPrefix)
	switch rules, ok := store.Get(passwordSetting); {
	case rules == noPassword:
		stored["requirepass"] = ""
	case ok:
		stored["requirepass"] = "(redacted)"
	}
	if witness, isOn := witnessadmin.Stored(store); isOn {
		stored[witnessadmin.Name] = witness.Server
	}
	return stored
}

// describeSettings returns each setting's value in force, and where the value comes from.
func (s *Server) describeSettings() map[string]cache.Setting {
	all, stored := map[string]cache.Setting{}, StoredSettings(s.config.Shared)
	for name, value := range s.reportedOptions() {
		where := cmp.Or(s.config.Directives[name].Where, "default")
		row := setting.Lookup(name)
		switch _, ofCluster := stored[name]; {
		case setting.CurrentName(name) != name:
			continue
		case s.config.Shared.IsProposed(shared.ConfigPrefix + name), row == setting.RequirePass && s.config.Shared.IsProposed(passwordSetting):
			where = shared.ProposedSource
		case ofCluster:
			where = shared.Source
		case row == setting.RequirePass && value != "" && s.users.ownLogin() == "":
			text, _ := s.config.Shared.Get(hostPasswordSetting)
			where = "the flags or files of " + decodeHostPassword(text).Name
		case row != nil && row.Scope == setting.Host && value != s.settings.own[name]:
			where = untilRestart
		case row == setting.Notify && value != "" && where == "default":
			where = "RespNotify, or an earlier CONFIG SET"
		}
		all[name] = cache.Setting{Value: value, Where: where}
	}
	maps.Copy(all, s.evictionSettings())
	return all
}

// allSettings returns what "lateral config show" prints: the settings in force, and this host's
// remaining flags and defaults.
func (s *Server) allSettings() map[string]cache.Setting {
	all := s.describeSettings()
	all[witnessadmin.Name] = s.witnessSetting()
	for name, own := range s.hostSettings() {
		if _, inForce := all[name]; !inForce {
			all[name] = own
		}
	}
	return all
}

func (s *Server) hostSettings() map[string]cache.Setting {
	if s.config.HostSettings == nil {
		return nil
	}
	return s.config.HostSettings()
}

const untilRestart = "CONFIG SET on this host, until it restarts"

// comparedSettings returns the settings that should be equal on all hosts.
func (s *Server) comparedSettings() map[string]cache.Setting {
	access := setting.OpenAccess
	if digest := s.accessDigest(); digest != "" {
		access = "restricted by rules with the checksum " + digest
	}
	compared := map[string]cache.Setting{setting.Access: {Value: access}}
	if authorities, ok := s.comparedAuthorities(); ok {
		compared[setting.TLSCAFile.Name] = authorities
	}
	for name, inForce := range s.describeSettings() {
		row := setting.Lookup(name)
		switch own, hasFlag := s.config.Directives[name]; {
		case row == nil, !row.IsComparedInForce(s.isLight()):
		case row.Published && hasFlag && inForce.Where != shared.Source:
			compared[name] = own // this host's flag takes effect once it becomes the primary
		case !row.Published:
			inForce.Value = cmp.Or(inForce.Value, `""`)
			compared[name] = inForce
		}
	}
	return compared
}

func (s *Server) settingsChanged() { sleep.Wake(s.changedSettings) }

// reportSettings calls Config.Report at startup and after each change of settings, until ctx is
// cancelled.
func (s *Server) reportSettings(ctx context.Context) {
	for s.config.Report != nil && !s.isWitness() && ctx.Err() == nil {
		s.config.Report(s.comparedSettings(), s.users.overridden())
		select {
		case <-ctx.Done():
		case <-s.changedSettings:
		}
	}
}

// checkPersistent implements CONFIG REWRITE, which has nothing to write. It returns an error if a
// restart would undo a CONFIG SET.
func (s *Server) checkPersistent() error {
	if !s.config.Shared.IsPersisted() {
		return wire.Error("ERR This host keeps nothing on disk, so the settings are lost when the last host stops")
	}
	settings := s.describeSettings()
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if settings[name].Where == untilRestart {
			return wire.Error("ERR The cluster's settings are stored, but " + name + " belongs to this host: " + howToSetAtStart(name))
		}
	}
	return nil
}

// runLateralConfig implements LATERAL.CONFIG for the "lateral config" tool, which must work even if
// CONFIG is renamed.
func runLateralConfig(c *client, args [][]byte) (err error) {
	if verb, value := witnessRequestIn(args); verb != "" {
		return c.runWitnessRequest(verb, value)
	}
	switch {
	case wire.IsWord(args[1], "set"):
		err = c.setOptions(args[2:])
	case wire.IsWord(args[1], "store"): // the tool has already saved the endangered keys with LATERAL.GUARD
		err = c.storeOptions(args[2:])
	case wire.IsWord(args[1], "check") && len(args) == 4:
		err = c.server.checkProfileSetting(string(args[2]), string(args[3]))
	case wire.IsWord(args[1], "unset"):
		err = c.unsetOptions(args[2:])
	case !wire.IsWord(args[1], "show"):
		return command.ErrSyntax
	}
	if err != nil {
		return err
	}
	c.writeAllSettings()
	return nil
}

func (c *client) writeAllSettings() {
	text, _ := json.Marshal(c.server.allSettings()) // cannot fail for strings
	c.out.Bytes(text)
}

// unsetOptions removes settings from the cluster, so that each host's flags apply again.
func (c *client) unsetOptions(words [][]byte) error {
	return c.editUsers(func(t *userTable) (entries []shared.Entry, _ error) {
		for _, word := range words {
			names, err := c.server.storedAs(settingName(word))
			if err != nil {
				return nil, err
			}
			for _, name := range names {
				entries = append(entries, shared.Entry{Name: name, Unset: true})
			}
		}
		// Do not open the server to everyone as a side effect. Only unsetting requirepass itself
		// may do that.
		namesPassword := slices.ContainsFunc(entries, func(e shared.Entry) bool { return e.Name == passwordSetting || e.Name == hostPasswordSetting })
		if !namesPassword && t.opensWhenUnset(entries) {
			return nil, wire.Error("ERR nothing was changed, because clients would need no login afterwards; set requirepass first, or turn the user default on")
		}
		return entries, nil
	})
}

// storedAs returns the names of the shared entries that store a setting, or all users if name is
// "users".
func (s *Server) storedAs(name string) (names []string, err error) {
	switch row := setting.Lookup(name); {
	case row == setting.RequirePass:
		// Without a password of the cluster, the operator means the one that another host's flag has
		// set. A host that still has the flag publishes it again.
		if _, isSet := s.config.Shared.Get(passwordSetting); !isSet && s.users.ownLogin() == "" {
			return []string{hostPasswordSetting}, nil
		}
		return []string{passwordSetting}, nil
	case name == "users":
		for user := range s.config.Shared.All(userPrefix) {
			names = append(names, userPrefix+user)
		}
		return names, nil
	case row == nil:
	// Also remove the value that a host's flag has set for the whole cluster, since that host may
	// be gone.
	case row.Published:
		return []string{shared.ConfigPrefix + name, shared.FlagPrefix + name}, nil
	case row.Scope == setting.Cluster:
		return []string{shared.ConfigPrefix + name}, nil
	}
	return nil, wire.Error(fmt.Sprintf("ERR %.64q is not a cluster-wide setting", name))
}
