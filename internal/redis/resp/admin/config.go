// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/settingstore"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/setting"
	"lateral/internal/redis/wire"
)

var errUnchangeable = errors.New("it cannot be changed while the host is running")

// equivalents lists Redis options that cannot be set, with a hint on what to do instead.
var equivalents = []struct{ options, instead string }{
	{"appendonly", "data is kept on disk by default; to change that, set LATERAL_SAVE='\"\"' or LATERAL_APPENDONLY=yes " + whereVariablesGo},
	{"dir", "lateral backup writes an RDB file anywhere; to move the data, " + howToSetAtStart("dir")},
	{"loglevel log-level", "run lateral loglevel"},
}

const whereVariablesGo = "in /etc/lateral/flags or in the container's environment, and restart this host"

// howToSetAtStart explains how to change a setting that a host reads when it starts.
func howToSetAtStart(name string) string {
	return "set " + setting.Variable(name) + " " + whereVariablesGo
}

// equivalentOf returns a hint to append to the error about an option that cannot be set, or "" if
// there is none.
func (s *Server) equivalentOf(name string) string {
	for _, e := range equivalents {
		if slices.Contains(strings.Fields(e.options), name) {
			return " (lateral: " + e.instead + ")"
		}
	}
	if row := setting.RedisOnlySettings[name]; row != nil {
		return " (lateral: " + cmp.Or(row.Refusal, "it tunes a part of Redis that Lateral does not have") + ")"
	}
	row := setting.Lookup(name)
	_, isOwnFlag := s.hostSettings()[name]
	if (row == nil && isOwnFlag) || (row != nil && row.Scope == setting.Start) {
		return " (lateral: it is read only at startup; " + howToSetAtStart(setting.CurrentName(name)) + ")"
	}
	return ""
}

// RunConfig implements CONFIG.
func RunConfig(c *Client, args [][]byte) error {
	switch sub, rest := args[1], args[2:]; {
	case wire.IsWord(sub, "get") && len(rest) > 0:
		options := c.server.allOptions()
		maps.Copy(options, c.draftedOptions())
		if c.OnClusterPort {
			options[setting.ClusterEnabled.Name] = "yes"
		}
		writeOptions(c.out, options, rest)
	case wire.IsWord(sub, "set") && len(rest) > 1:
		if err := runConfigSet(c, rest); err != nil {
			return err
		}
		c.out.OK()
	case wire.IsWord(sub, "rewrite") && len(rest) == 0:
		c.out.OK()
		return c.server.checkPersistent()
	case wire.IsWord(sub, "resetstat") && len(rest) == 0:
		c.server.connections.ResetStats()
		c.out.OK()
	default:
		return command.ErrSubcommand
	}
	return nil
}

func writeOptions(w *wire.Writer, all map[string]string, patterns [][]byte) {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if slices.ContainsFunc(patterns, func(p []byte) bool { return command.MatchGlob(strings.ToLower(string(p)), name) }) {
			names = append(names, name)
		}
	}
	w.Map(len(names))
	for _, name := range names {
		w.Bulk(name)
		w.Bulk(all[name])
	}
}

// CONFIG also knows the settings of Redis that control nothing in Lateral (setting.RedisOnly). A
// host remembers their values until it restarts, only so that a client can read back what it has set.

// allOptions returns Lateral's own options together with those of Redis.
func (s *Server) allOptions() map[string]string {
	all := s.optionsInForce()
	for name, row := range setting.RedisOnlySettings {
		if value, isSet := s.settings.tuned.Load(row); isSet {
			all[name] = value.(string)
		} else if _, reported := all[name]; !reported {
			all[name] = row.Default
		}
	}
	for _, row := range setting.All() {
		if _, reported := all[row.Name]; !reported && !row.PerDatabase() {
			all[row.Name] = s.host.Settings.Get(row).Text
		}
		if row.Alias != "" && all[row.Alias] == "" {
			all[row.Alias] = all[row.Name]
		}
	}
	all[setting.SocketMode.Name] = cmp.Or(all[setting.SocketMode.Name], "600")
	level := cmp.Or(s.hostSettings()["log-level"].Value, all[setting.LogLevel.Name], "info")
	all[setting.LogLevel.Name] = cmp.Or(redisLogLevels[level], level)
	return all
}

var redisLogLevels = map[string]string{"info": "notice", "warn": "warning", "error": "warning"}

// isUnchanged reports whether a request sets appendonly or loglevel to its current value, as setup
// scripts do. Other startup-only settings are refused, because Redis may act on an unchanged value.
func isUnchanged(name, wanted string, current func() map[string]string) bool {
	row := setting.Lookup(name)
	if row != setting.AppendOnly && row != setting.LogLevel {
		return false
	}
	value, err := row.Type.Parse(wanted)
	return err == nil && value.Text == current()[name]
}

// runConfigSet implements CONFIG SET. It changes all the options or none.
func runConfigSet(c *Client, pairs [][]byte) (err error) {
	if len(pairs)%2 != 0 {
		return command.ErrSyntax
	}
	var own [][]byte
	values, current := map[*setting.RedisOnly]string{}, sync.OnceValue(c.server.allOptions) // few settings need the current values
	for pair := range slices.Chunk(pairs, 2) {
		name := settingName(pair[0])
		row := setting.RedisOnlySettings[name]
		switch _, repeated := values[row]; {
		case isUnchanged(name, string(pair[1]), current):
		case row == nil:
			own = append(own, pair...)
		case repeated:
			err = errors.New("duplicate parameter")
		default:
			values[row], err = row.Parse(string(pair[1]), current()[name])
		}
		if err != nil {
			return settingError(name, err)
		}
	}
	if len(own) > 0 {
		err = c.setOptions(own)
	}
	for row, value := range values {
		if err == nil && row.Refusal == "" {
			c.server.settings.tuned.Store(row, value)
		}
	}
	return err
}

func settingError(name string, err error) error {
	return wire.Error(fmt.Sprintf("ERR CONFIG SET failed (possibly related to argument '%s') - %v", name, err))
}

func settingName(word []byte) string { return setting.CurrentName(strings.ToLower(string(word))) }

// An assignment is one parsed name and value of CONFIG SET.
type assignment struct {
	name  string
	row   *setting.Setting
	value setting.Value
	// reloadsTLS is set if the assignment changes no value, and only asks for a reload of the TLS files.
	reloadsTLS bool
}

// parseAssignment parses one name and value. current returns the value that the new one may amend.
func (s *Server) parseAssignment(name, text string, current func(*setting.Setting) setting.Value) (a assignment, err error) {
	a = assignment{name: name, row: setting.Lookup(name)}
	_, reported := s.settings.own[name]
	changeable := a.row != nil && a.row.Scope != setting.Start
	number, ofDatabase := setting.DatabaseOf(name)
	switch {
	case name == witnessadmin.Name:
		err = errWitnessNeedsTool
	case a.row == nil && !reported:
		return a, wire.Error(fmt.Sprintf("ERR Unknown option or number of arguments for CONFIG SET - '%.64s'%s", name, s.equivalentOf(name)))
	case s.reloadsTLS(a.row, text):
		a.reloadsTLS = true
	case !changeable, a.row == setting.MaxMemory && s.host.Limit == nil:
		err = fmt.Errorf("%w%s", errUnchangeable, s.equivalentOf(name))
	case ofDatabase && number >= s.countDatabases():
		err = errors.New("DB index is out of range")
	case a.row == setting.MaxMemory: // The value may also be a share of the machine's memory.
		a.value.Number, err = s.host.Limit.Parse(text)
	default:
		a.value, err = a.row.Parse(text, current(a.row))
	}
	if err == nil && a.row == setting.MaxClients {
		err = s.checkMaxClients(a.value.Number)
	}
	if err != nil {
		return a, settingError(name, err)
	}
	return a, nil
}

// parseAssignments parses the arguments of CONFIG SET. It returns the entries to store in the
// cluster, and the assignments that apply only to this host.
func (c *Client) parseAssignments(pairs [][]byte) (entries []settingstore.Entry, ofHost []assignment, _ error) {
	if len(pairs)%2 != 0 {
		return nil, nil, command.ErrSyntax
	}
	seen := map[string]bool{}
	for pair := range slices.Chunk(pairs, 2) {
		name := settingName(pair[0])
		if seen[name] {
			return nil, nil, settingError(name, errors.New("duplicate parameter"))
		}
		seen[name] = true
		switch a, err := c.server.parseAssignment(name, string(pair[1]), c.valueOf); {
		case err != nil:
			return nil, nil, err
		case a.row == setting.RequirePass:
			entries = append(entries, c.Users().PasswordEntries(a.value.Text)...)
		case a.row.Scope == setting.Cluster:
			entries = append(entries, settingstore.Entry{Name: settingstore.ConfigPrefix + name, Value: a.value.Text})
		default:
			ofHost = append(ofHost, a)
		}
	}
	return entries, ofHost, nil
}

// setOptions changes Lateral's own options. It first saves the keys that the new values may evict.
func (c *Client) setOptions(pairs [][]byte) error {
	if _, _, err := c.parseAssignments(pairs); err != nil {
		return err
	}
	// For a transaction, BeforeExec has saved the keys before EXEC.
	err := c.execSaveErr
	if !c.session.Transaction().Active() {
		err = c.saveBeforeSet(pairs)
	}
	if err != nil {
		return settingError(settingName(pairs[0]), err)
	}
	return c.storeOptions(pairs)
}

// storeOptions changes all the options or none.
func (c *Client) storeOptions(pairs [][]byte) error {
	s := c.server
	entries, ofHost, err := c.parseAssignments(pairs)
	if err != nil {
		return err
	}
	// Reload first, so that unusable files leave the other options unchanged.
	asksForReload := func(a assignment) bool { return a.reloadsTLS }
	if i := slices.IndexFunc(ofHost, asksForReload); i >= 0 {
		if err := s.host.TLS.Files.Reload(); err != nil {
			return settingError(ofHost[i].name, errors.New("the TLS files cannot be used: "+textfmt.Escape(err.Error())))
		}
	}
	if len(entries) > 0 {
		err = c.editUsers(func(*acl.Table) ([]settingstore.Entry, error) {
			// Parse again under the lock, because a value may amend a setting that has changed in
			// the meantime.
			entries, _, err := c.parseAssignments(pairs)
			return entries, err
		})
	}
	if err != nil {
		return err
	}
	for _, a := range slices.DeleteFunc(ofHost, asksForReload) {
		before := s.reportedOptions()[a.name]
		s.applySetting(a.row, a.value)
		if value := s.reportedOptions()[a.name]; value != before {
			recordHostSetting(c, a.name, value)
		}
	}
	return nil
}

func (s *Server) checkMaxClients(wanted int64) error {
	switch most := s.connections.ClientCeiling(); {
	case wanted <= int64(most):
		return nil
	case most == s.host.ClientCeiling:
		return fmt.Errorf("the limit of open files allows at most %d clients", most)
	default:
		return fmt.Errorf("maxmemory allows at most %d clients", most)
	}
}

// reloadsTLS reports whether CONFIG SET gives a TLS setting the value that it already has. As in Redis,
// that reloads all TLS files, and so serves as a renewal hook. row may be nil.
func (s *Server) reloadsTLS(row *setting.Setting, wanted string) bool {
	if s.host.TLS == nil || row == nil || !strings.HasPrefix(row.Name, "tls-") {
		return false
	}
	files := s.host.TLS.Files.Config()
	paths := map[*setting.Setting]string{setting.TLSCertFile: files.Cert, setting.TLSKeyFile: files.Key,
		setting.TLSCAFile: files.CAFile, setting.TLSCADir: files.CADir}
	if path := paths[row]; path != "" && wanted != "" {
		path, _ = filepath.Abs(path)
		wanted, err := filepath.Abs(wanted)
		return err == nil && wanted == path
	}
	value, err := row.Type.Parse(wanted)
	return err == nil && value.Text == cmp.Or(s.settings.own[row.Name], s.host.Settings.Get(row).Text)
}

// runLateralConfig implements LATERAL.CONFIG for the "lateral config" tool, which must work even if
// CONFIG is renamed.
func runLateralConfig(c *Client, args [][]byte) (err error) {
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
	return c.answer(c.server.allSettings(), nil)
}

// unsetOptions removes settings from the cluster, so that each host's flags apply again.
func (c *Client) unsetOptions(words [][]byte) error {
	return c.editUsers(func(t *acl.Table) (entries []settingstore.Entry, _ error) {
		for _, word := range words {
			names, err := c.server.storedAs(settingName(word))
			if err != nil {
				return nil, err
			}
			for _, name := range names {
				entries = append(entries, settingstore.Entry{Name: name, Unset: true})
			}
		}
		// Do not open the server to everyone as a side effect. Only unsetting requirepass itself
		// may do that.
		namesPassword := slices.ContainsFunc(entries, func(e settingstore.Entry) bool {
			return e.Name == settingstore.Password || e.Name == acl.HostPasswordSetting
		})
		if !namesPassword && t.OpensWhenUnset(entries) {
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
		if _, isSet := s.host.Shared.Get(settingstore.Password); !isSet && s.host.Users.OwnLogin() == "" {
			return []string{acl.HostPasswordSetting}, nil
		}
		return []string{settingstore.Password}, nil
	case name == "users":
		for user := range s.host.Shared.All(acl.UserPrefix) {
			names = append(names, acl.UserPrefix+user)
		}
		return names, nil
	case row == nil:
	// Also remove the value that a host's flag has set for the whole cluster, since that host may
	// be gone.
	case row.Published:
		return []string{settingstore.ConfigPrefix + name, settingstore.FlagPrefix + name}, nil
	case row.Scope == setting.Cluster:
		return []string{settingstore.ConfigPrefix + name}, nil
	}
	return nil, wire.Error(fmt.Sprintf("ERR %.64q is not a cluster-wide setting", name))
}

// checkProfileSetting returns the error with which a setting from a backup would be refused. An
// import uses it to check settings before loading any keys.
func (s *Server) checkProfileSetting(name, value string) error {
	if !isInProfile(name) {
		return errors.New("it is not a cluster setting")
	}
	_, err := s.parseAssignment(name, value, s.host.Settings.Get)
	return err
}

// The setting sql-witness is not a row of package setting. Its value contains a password, and makes the hosts connect to
// another server and read certificate files. So it has no flag, and Redis clients can neither read nor change it.

var errWitnessNeedsTool = errors.New("only lateral config set sql-witness can change it, on a host of the cluster")

// witnessSetting returns the value of sql-witness without the password.
func (s *Server) witnessSetting() cache.Setting {
	if witness, isOn := witnessadmin.Stored(s.host.Shared); isOn {
		return cache.Setting{Value: witness.Server, Where: settingstore.Source}
	}
	return cache.Setting{Value: witnessadmin.Off, Where: "default"}
}

// witnessRequestIn returns the verb and the value of a request of LATERAL.CONFIG about sql-witness, or "". The verbs are:
//
//	set URL, set off  changes the setting
//	accept URL        also records that the operator accepts a server on the machine of a host
//	try URL           changes nothing, and replies with witnessadmin.Findings
//	login             logs in to the current server again, and replies with a cache.SQLWitnessHost
func witnessRequestIn(args [][]byte) (verb, value string) {
	if len(args) < 3 || settingName(args[2]) != witnessadmin.Name {
		return "", ""
	}
	switch verb := strings.ToLower(string(args[1])); {
	case len(args) == 4 && (verb == "set" || verb == "accept" || verb == "try"):
		return verb, string(args[3])
	case len(args) == 3 && verb == "unset":
		return "set", witnessadmin.Off
	case len(args) == 3 && verb == "login":
		return verb, ""
	}
	return "", ""
}

// runWitnessRequest runs the result of witnessRequestIn. A change replies with all settings.
func (c *Client) runWitnessRequest(verb, value string) (err error) {
	witness := c.server.host.SQLWitness
	if witness == nil {
		return wire.Error("ERR a SQL witness needs databases with Mode=ordered, and this service has none")
	}
	defer c.conn.BeginLongCommand()()
	var reply any
	before := c.server.witnessSetting().Value
	switch ctx := c.server.host.Stopped; {
	case verb == "login":
		reply = witness.Renew(ctx)
	case verb == "try":
		reply, err = witness.Try(ctx, value)
	case strings.EqualFold(value, witnessadmin.Off):
		err = witness.TurnOff(ctx)
	default:
		err = witness.Set(ctx, value, verb == "accept")
	}
	if server := c.server.witnessSetting().Value; server != before { // The value has no credentials.
		actionsOf(c).settingChange(witnessadmin.Name, server)
	}
	if err != nil {
		return c.answer(nil, wire.Error("ERR "+err.Error()))
	}
	if reply == nil {
		reply = c.server.allSettings()
	}
	return c.answer(reply, nil)
}
