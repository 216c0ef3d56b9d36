// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/settingstore"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/host"
	"lateral/internal/redis/setting"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/eviction"
	"lateral/internal/transfer/archive/retention"
	"lateral/internal/transfer/profile"
)

// A setting takes the value stored in the cluster if there is one, otherwise the value from this
// host's flags, and otherwise its default.

// settings holds what is needed to change the values in force, which are in Host.Settings. Code reads a setting
// from there, unless takeEffect passes it to the component that uses it.
type settings struct {
	// held while a setting is applied, so that concurrent changes take effect in the order they are
	// stored
	changing sync.Mutex
	// own holds this host's values, as CONFIG GET showed them before the cluster's values were
	// applied.
	own         map[string]string
	unwatch     func()
	changed     chan struct{} // wakes ReportSettings; has capacity 1
	authorities cache.Setting // the last result of comparedAuthorities; used only by CheckAuthorities
	tuned       sync.Map      // the text that CONFIG SET has given to a *setting.RedisOnly
}

// FollowSettings applies this host's values, and then starts following the cluster's values.
func (s *Server) FollowSettings() {
	for _, row := range setting.All() {
		if host.IsApplied(row) {
			s.takeEffect(row, s.host.Settings.Get(row))
		}
	}
	s.settings.own = s.reportedOptions()
	s.settings.unwatch = s.host.Shared.Watch(s.followSettings)
}

// followSettings applies a change of the cluster's settings. A setting that was unset returns to
// this host's value.
func (s *Server) followSettings(change settingstore.Change) {
	defer s.settingsChanged()
	for _, e := range change.Entries {
		name, ok := strings.CutPrefix(e.Name, settingstore.ConfigPrefix)
		if !ok {
			continue
		}
		own, hasFlag := s.host.Directives[name]
		if hasFlag && !e.Unset && own.Value != e.Value {
			s.host.Logger.Warn("the cluster's value overrides this host's value; lateral config unset removes it", "setting", name, "value", e.Value, "own", own.Where)
		}
		if e.Unset {
			e.Value = s.settings.own[name]
		}
		if err := s.followSetting(setting.Lookup(name), e.Value); err != nil {
			s.host.Logger.Warn("a cluster-wide setting cannot be applied on this host", "setting", name, "error", err)
		}
	}
}

func (s *Server) followSetting(row *setting.Setting, text string) error {
	switch {
	case row != nil && (row.Published || row.PerDatabase()): // the node applies these
		return nil
	case !host.IsApplied(row):
		return errUnchangeable
	}
	value, err := row.Parse(text, s.host.Settings.Get(row))
	if err != nil {
		return err
	}
	s.applySetting(row, value)
	if row == setting.Notify && s.host.Notified != nil {
		s.host.Notified(value.Text)
	}
	return nil
}

func (s *Server) applySetting(row *setting.Setting, value setting.Value) {
	s.settings.changing.Lock()
	defer s.settings.changing.Unlock()
	s.host.Settings.Set(row, value)
	s.takeEffect(row, value)
	s.settingsChanged()
}

// maxDenials caps acllog-max-len, because each entry may take 3 KiB.
const maxDenials = 4096

// takeEffect passes a setting's new value to a component that cannot read Host.Settings, or that
// must react to the change. The value has been validated, so parsing it again cannot fail.
func (s *Server) takeEffect(row *setting.Setting, v setting.Value) {
	switch replicator := s.host.Replicator; row {
	case setting.MaxMemory:
		s.host.Limit.Set(v.Number)
	case setting.BusyThreshold:
		s.host.Keyspace.SetBusyThreshold(time.Duration(min(v.Number, keyspace.MaxTTL)) * time.Millisecond)
	case setting.DenialsLength:
		s.host.Users.Denials.Limit.Store(min(v.Number, maxDenials))
	case setting.LastCopyDelay:
		if replicator != nil {
			replicator.Lead.SetLastReplicaDelay(time.Duration(v.Number) * time.Millisecond)
		}
	case setting.MinReplicas, setting.MaxLag:
		if replicator != nil {
			replicator.SetMinReplicas(s.replicasToWrite())
		}
	case setting.BackupEvery:
		if backups, _ := retention.ParseBackups(v.Text); s.archive != nil {
			s.archive.SetBackups(backups)
		}
	}
	s.connections.ApplySetting(row, v)
}

// replicasToWrite returns min-replicas-to-write, or 0 if min-replicas-max-lag is 0, as in Redis.
// The lag has no other effect, because an in-sync replica has every acknowledged write.
func (s *Server) replicasToWrite() int {
	if s.host.Settings.Get(setting.MaxLag).Number == 0 {
		return 0
	}
	return int(s.host.Settings.Get(setting.MinReplicas).Number)
}

func (s *Server) countDatabases() (databases int) {
	for index := range s.host.Keyspace.Databases() {
		databases = max(databases, index+1)
	}
	for index := range s.host.OnDemand {
		databases = max(databases, index+1)
	}
	return databases
}

// reportedOptions returns the options that describe Lateral, with their current values.
func (s *Server) reportedOptions() map[string]string {
	all := map[string]string{}
	// Start with this host's configuration, and override it with the values in force.
	for name, own := range s.host.Directives {
		all[name] = own.Value
	}
	for _, row := range setting.All() {
		if row.Scope != setting.Start && !row.PerDatabase() {
			all[row.Name] = s.host.Settings.Get(row).Text
		}
		if row.Alias != "" {
			all[row.Alias] = all[row.Name]
		}
	}
	clusterEnabled := "no"
	if s.host.ClusterEnabled {
		clusterEnabled = "yes"
	}
	memory := s.host.MemoryStatus()
	// Add the options whose effective value the server computes, and the Redis options that cannot
	// be set.
	maps.Copy(all, map[string]string{
		"aclfile":            s.host.Logins.File,
		"acllog-max-len":     strconv.FormatInt(s.host.Users.Denials.Limit.Load(), 10),
		"cluster-enabled":    clusterEnabled,
		"databases":          strconv.Itoa(s.countDatabases()),
		"dbfilename":         dumpFile,
		"dir":                s.host.SaveDir,
		"latency-tracking":   "yes",
		"maxclients":         strconv.Itoa(s.connections.MaxClients()),
		"maxmemory":          strconv.FormatInt(memory.Limit, 10),
		"maxmemory-clients":  strconv.FormatInt(memory.ClientLimit, 10),
		"proto-max-bulk-len": strconv.Itoa(wire.MaxBulk),
		"requirepass":        shownPassword(s.host.Users.Named(acl.Default)),
		"save":               "",
		"tcp-keepalive":      "15",
	})
	for name, value := range s.host.Shared.All(settingstore.ConfigPrefix) {
		if setting.Lookup(name) == setting.DatabaseFsync {
			all[name] = value
		}
	}
	for name, inForce := range s.host.EvictionSettings() {
		all[name] = inForce.Value
	}
	all[eviction.PolicyName] = s.EvictionPolicy(&memory)
	return all
}

// shownPassword returns the value of requirepass that CONFIG GET shows for the default user.
func shownPassword(u *acl.User) string {
	if u.NoPassword {
		return ""
	}
	return "(redacted)" // only its hash is known
}

// EvictionPolicy returns the maxmemory-policy to report. The value matters to clients: Symfony's
// tag-aware cache refuses to work with an allkeys policy, and Sidekiq and BullMQ warn about any policy
// that evicts.
func (s *Server) EvictionPolicy(m *cache.MemoryStatus) string {
	if chosen, ok := s.host.EvictionSettings()[eviction.PolicyName]; ok {
		return chosen.Value
	}
	// A key that a light host evicts remains in the cluster, so report the cluster's default.
	if m.Limit == 0 || s.host.IsLight() {
		return eviction.NoEviction.String()
	}
	return m.Policy
}

// StoredSettings returns the settings stored in the cluster, in the form that CONFIG GET shows.
func StoredSettings(store *settingstore.Store) map[string]string {
	stored := store.All(settingstore.ConfigPrefix)
	switch rules, ok := store.Get(settingstore.Password); {
	case rules == settingstore.NoPassword:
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
	all, stored := map[string]cache.Setting{}, StoredSettings(s.host.Shared)
	for name, value := range s.optionsInForce() {
		where := cmp.Or(s.host.Directives[name].Where, "default")
		row := setting.Lookup(name)
		switch _, ofCluster := stored[name]; {
		case setting.CurrentName(name) != name:
			continue
		case s.host.Shared.IsProposed(settingstore.ConfigPrefix + name), row == setting.RequirePass && s.host.Shared.IsProposed(settingstore.Password):
			where = settingstore.ProposedSource
		case ofCluster:
			where = settingstore.Source
		case row == setting.RequirePass && value != "" && s.host.Users.OwnLogin() == "":
			where = "the flags or files of " + s.host.Users.PasswordHost()
		case row != nil && row.Scope == setting.Host && value != s.settings.own[name]:
			where = untilRestart
		case row == setting.Notify && value != "" && where == "default":
			where = "RespNotify, or an earlier CONFIG SET"
		}
		all[name] = cache.Setting{Value: value, Where: where}
	}
	maps.Copy(all, s.host.EvictionSettings())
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
	if s.host.HostSettings == nil {
		return nil
	}
	return s.host.HostSettings()
}

const untilRestart = "CONFIG SET on this host, until it restarts"

// comparedSettings returns the settings that should be equal on all hosts.
func (s *Server) comparedSettings() map[string]cache.Setting {
	access := setting.OpenAccess
	if digest := s.host.Users.AccessDigest(); digest != "" {
		access = "restricted by rules with the checksum " + digest
	}
	compared := map[string]cache.Setting{setting.Access: {Value: access}}
	if authorities, ok := s.comparedAuthorities(); ok {
		compared[setting.TLSCAFile.Name] = authorities
	}
	for name, inForce := range s.describeSettings() {
		row := setting.Lookup(name)
		switch own, hasFlag := s.host.Directives[name]; {
		case row == nil, !row.IsComparedInForce(s.host.IsLight()):
		case row.Published && hasFlag && inForce.Where != settingstore.Source:
			compared[name] = own // this host's flag takes effect once it becomes the primary
		case !row.Published:
			inForce.Value = cmp.Or(inForce.Value, `""`)
			compared[name] = inForce
		}
	}
	return compared
}

func (s *Server) settingsChanged() { sleep.Wake(s.settings.changed) }

// ReportSettings calls Config.Report at startup and after each change of settings, until ctx is
// cancelled.
func (s *Server) ReportSettings(ctx context.Context) {
	for s.host.Report != nil && !s.host.IsWitness() && ctx.Err() == nil {
		s.host.Report(s.comparedSettings(), s.host.Users.Overridden(s.host.Directives))
		select {
		case <-ctx.Done():
		case <-s.settings.changed:
		case <-s.host.Users.Changed:
		}
	}
}

// checkPersistent implements CONFIG REWRITE, which has nothing to write. It returns an error if a
// restart would undo a CONFIG SET.
func (s *Server) checkPersistent() error {
	if !s.host.Shared.IsPersisted() {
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

// CheckAuthorities has the settings reported to the other hosts again if the authorities for clients have changed.
// One goroutine must call it periodically.
func (s *Server) CheckAuthorities() {
	if now, _ := s.comparedAuthorities(); now != s.settings.authorities {
		s.settings.authorities = now
		s.settingsChanged()
	}
}

// comparedAuthorities describes the authorities for client certificates. They must be the same on the
// hosts between which clients fail over, and compared is false on any other host.
func (s *Server) comparedAuthorities() (_ cache.Setting, compared bool) {
	port := s.host.TLS
	if port == nil || !port.Files.Config().Verifies || s.host.Hosts == nil || s.host.IsLight() {
		return cache.Setting{}, false
	}
	files := port.Files.Config()
	return cache.Setting{Value: fmt.Sprintf("certificates with the checksum %x", port.Files.Current().AuthorityChecksum[:4]),
		Where: strings.TrimSpace(files.CAFile + " " + files.CADir)}, true
}

// profile returns the cluster settings and users in force. It includes values that come from flags
// and defaults, because the machine that restores the backup may have different ones.
func (s *Server) profile() profile.Profile {
	p := profile.New()
	for name, inForce := range s.describeSettings() {
		if isInProfile(name) {
			p.Settings[name] = inForce.Value
		}
	}
	for name, u := range s.host.Users.All() {
		p.Users[name] = u.Rules()
	}
	return p
}

// isInProfile reports whether backups include a setting. They omit per-host settings, and
// requirepass, which is stored with the default user.
func isInProfile(name string) bool {
	row := setting.Lookup(name)
	return row != nil && row.Scope == setting.Cluster && row != setting.RequirePass
}
