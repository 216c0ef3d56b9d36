// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/shared"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/redis/command"
	"lateral/internal/redis/setting"
	"lateral/internal/redis/wire"
)

// A setting takes the value stored in the cluster if there is one, otherwise the value from this
// host's flags, and otherwise its default.

// settings holds the values in force. Code reads a setting from here, unless takeEffect passes it
// to the component that uses it.
type settings struct {
	setting.Values
	// held while a setting is applied, so that concurrent changes take effect in the order they are
	// stored
	changing sync.Mutex
	// own holds this host's values, as CONFIG GET showed them before the cluster's values were
	// applied.
	own     map[string]string
	unwatch func()
	tuned   sync.Map // the text that CONFIG SET has given to a *setting.RedisOnly
}

// localValues returns the settings from this host's flags, with defaults for the rest.
func localValues(c *Config) (setting.Values, error) {
	values := setting.NewValues()
	for _, row := range setting.All() {
		own, given := c.Directives[row.Name]
		if row == setting.Notify && c.Notify != "" {
			own.Value, given = c.Notify, true
		}
		if !given || !isApplied(row) {
			continue
		}
		value, err := row.Parse(own.Value, values.Get(row))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", row.Name, err)
		}
		values.Set(row, value)
	}
	return values, nil
}

// openSettings applies this host's values, and then starts following the cluster's values.
func (s *Server) openSettings() {
	for _, row := range setting.All() {
		if isApplied(row) {
			s.takeEffect(row, s.settings.Get(row))
		}
	}
	s.settings.own = s.reportedOptions()
	s.settings.unwatch = s.config.Shared.Watch(s.followSettings)
}

// isApplied reports whether the server stores and applies a setting's value itself. That is false,
// for example, for requirepass, which the user table handles, and for maxmemory, which the node
// handles.
func isApplied(row *setting.Setting) bool {
	return row != nil && row.Scope != setting.Start && !row.Published && !row.PerDatabase() && row != setting.RequirePass && row != setting.MaxMemory
}

// followSettings applies a change of the cluster's settings. A setting that was unset returns to
// this host's value.
func (s *Server) followSettings(change shared.Change) {
	defer s.settingsChanged()
	for _, e := range change.Entries {
		name, ok := strings.CutPrefix(e.Name, shared.ConfigPrefix)
		if !ok {
			continue
		}
		own, hasFlag := s.config.Directives[name]
		if hasFlag && !e.Unset && own.Value != e.Value {
			s.log.Warn("the cluster's value overrides this host's value; lateral config unset removes it", "setting", name, "value", e.Value, "own", own.Where)
		}
		if e.Unset {
			e.Value = s.settings.own[name]
		}
		if err := s.followSetting(setting.Lookup(name), e.Value); err != nil {
			s.log.Warn("a cluster-wide setting cannot be applied on this host", "setting", name, "error", err)
		}
	}
}

func (s *Server) followSetting(row *setting.Setting, text string) error {
	switch {
	case row != nil && (row.Published || row.PerDatabase()): // the node applies these
		return nil
	case !isApplied(row):
		return errUnchangeable
	}
	value, err := row.Parse(text, s.settings.Get(row))
	if err != nil {
		return err
	}
	s.applySetting(row, value)
	if row == setting.Notify && s.config.Notified != nil {
		s.config.Notified(value.Text)
	}
	return nil
}

func (s *Server) applySetting(row *setting.Setting, value setting.Value) {
	s.settings.changing.Lock()
	defer s.settings.changing.Unlock()
	s.settings.Set(row, value)
	s.takeEffect(row, value)
	s.settingsChanged()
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

func (s *Server) parseAssignment(name, text string) (a assignment, err error) {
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
	case !changeable, a.row == setting.MaxMemory && s.config.Limit == nil:
		err = fmt.Errorf("%w%s", errUnchangeable, s.equivalentOf(name))
	case ofDatabase && number >= s.countDatabases():
		err = errors.New("DB index is out of range")
	case a.row == setting.MaxMemory: // The value may also be a share of the machine's memory.
		a.value.Number, err = s.config.Limit.Parse(text)
	default:
		a.value, err = a.row.Parse(text, s.settings.Get(a.row))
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
func (s *Server) parseAssignments(pairs [][]byte) (entries []shared.Entry, ofHost []assignment, _ error) {
	seen := map[string]bool{}
	for pair := range slices.Chunk(pairs, 2) {
		name := settingName(pair[0])
		if seen[name] {
			return nil, nil, settingError(name, errors.New("duplicate parameter"))
		}
		seen[name] = true
		switch a, err := s.parseAssignment(name, string(pair[1])); {
		case err != nil:
			return nil, nil, err
		case a.row == setting.RequirePass:
			entries = append(entries, s.passwordEntries(a.value.Text)...)
		case a.row.Scope == setting.Cluster:
			entries = append(entries, shared.Entry{Name: shared.ConfigPrefix + name, Value: a.value.Text})
		default:
			ofHost = append(ofHost, a)
		}
	}
	return entries, ofHost, nil
}

// setOptions changes Lateral's own options. It first saves the keys that the new values may evict.
func (c *client) setOptions(pairs [][]byte) error {
	if len(pairs)%2 != 0 {
		return command.ErrSyntax
	}
	if _, _, err := c.server.parseAssignments(pairs); err != nil {
		return err
	}
	// For a transaction, execLocked has saved the keys before EXEC.
	err := c.access.execSaveErr
	if !c.session.Transaction().Active() {
		err = c.saveBeforeSet(pairs)
	}
	if err != nil {
		return settingError(settingName(pairs[0]), err)
	}
	return c.storeOptions(pairs)
}

// storeOptions changes all the options or none.
func (c *client) storeOptions(pairs [][]byte) error {
	if len(pairs)%2 != 0 {
		return command.ErrSyntax
	}
	s := c.server
	entries, ofHost, err := s.parseAssignments(pairs)
	if err != nil {
		return err
	}
	// Reload first, so that unusable files leave the other options unchanged.
	asksForReload := func(a assignment) bool { return a.reloadsTLS }
	if i := slices.IndexFunc(ofHost, asksForReload); i >= 0 {
		if err := s.config.TLS.Files.Reload(); err != nil {
			return settingError(ofHost[i].name, errors.New("the TLS files cannot be used: "+textfmt.Escape(err.Error())))
		}
	}
	if len(entries) > 0 {
		err = c.editUsers(func(*userTable) ([]shared.Entry, error) {
			// Parse again under the lock, because a value may amend a setting that has changed in
			// the meantime.
			entries, _, err := s.parseAssignments(pairs)
			return entries, err
		})
	}
	if err != nil {
		return settingError(settingName(pairs[0]), err)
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

// evictionSettings returns the eviction settings in force on the node, or nil without
// Config.Eviction. The server has no defaults of its own for them.
func (s *Server) evictionSettings() map[string]cache.Setting {
	if s.config.Eviction == nil {
		return nil
	}
	return s.config.Eviction()
}
