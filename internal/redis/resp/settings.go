// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/db/shared"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/eviction"
)

// A setting has the value that the cluster has stored, else that of this host's flags, else its default.

// aliases are the earlier names of settings.
var aliases = map[string]string{"lua-time-limit": "busy-reply-threshold",
	"min-slaves-to-write": "min-replicas-to-write", "min-slaves-max-lag": "min-replicas-max-lag"}

// hostSettings depend on the machine, so CONFIG SET changes them here alone, until the next start.
var hostSettings = []string{"maxmemory", "maxclients"}

// openSettings applies this host's values, and from then on those of the cluster.
func (s *Server) openSettings() error {
	for name, value := range s.config.Options {
		if err := s.applySetting(name, value); err != nil {
			return settingError(name, err)
		}
	}
	s.options.own = s.reportedOptions()
	s.options.unwatch = s.config.Shared.Watch(s.followSettings)
	return nil
}

func (s *Server) followSettings(change shared.Change) {
	for _, e := range change.Entries {
		name, ok := strings.CutPrefix(e.Name, shared.ConfigPrefix)
		if !ok {
			continue
		}
		if own, hasFlag := s.config.Directives[name]; hasFlag && !e.Unset && own.Value != e.Value {
			s.log.Warn("the cluster's value takes the place of this host's, until lateral config unset", "setting", name, "value", e.Value, "own", own.Where)
		}
		if e.Unset {
			e.Value = s.options.own[name]
		}
		if err := s.applySetting(name, e.Value); err != nil {
			s.log.Warn("a setting of the cluster cannot be applied on this host", "setting", name, "error", err)
		}
	}
}

func (s *Server) applySetting(name, value string) error {
	defer s.settingsChanged()
	if eviction.IsSetting(name) { // the node applies it
		return nil
	}
	set := setters[name]
	if set == nil {
		return errUnchangeable
	}
	apply, err := set(s, value)
	if err != nil {
		return err
	}
	s.options.changing.Lock()
	defer s.options.changing.Unlock()
	apply()
	if s.config.Order != nil {
		s.config.Order.SetMinReplicas(s.options.replicasToWrite())
	}
	return nil
}

func settingError(name string, err error) error {
	return wire.Error(fmt.Sprintf("ERR CONFIG SET failed (possibly related to argument '%s') - %v", name, err))
}

func settingName(word []byte) string {
	name := strings.ToLower(string(word))
	return cmp.Or(aliases[name], name)
}

// checkSetting returns a value as it is stored.
func (s *Server) checkSetting(name, value string) (_ string, err error) {
	number, ofDatabase := eviction.DatabaseOf(name)
	switch _, known := s.options.own[name]; {
	case ofDatabase && number >= s.countDatabases():
		err = errors.New("DB index is out of range")
	case name == "requirepass":
	case eviction.IsSetting(name):
		value, err = eviction.Canonical(name, value)
	case name == "client-output-buffer-limit":
		value, err = s.completeOutputLimits(value)
	case setters[name] != nil:
		_, err = setters[name](s, value)
	case known:
		err = fmt.Errorf("%w%s", errUnchangeable, equivalentOf(name))
	default:
		return "", wire.Error(fmt.Sprintf("ERR Unknown option or number of arguments for CONFIG SET - '%.64s'%s", name, equivalentOf(name)))
	}
	if err != nil {
		return "", settingError(name, err)
	}
	return value, nil
}

// setOptions changes all options or none.
func (c *client) setOptions(pairs [][]byte) error {
	if len(pairs)%2 != 0 {
		return command.ErrSyntax
	}
	values := map[string]string{}
	var entries []shared.Entry
	for pair := range slices.Chunk(pairs, 2) {
		name := settingName(pair[0])
		if _, repeated := values[name]; repeated {
			return settingError(name, errors.New("duplicate parameter"))
		}
		value, err := c.server.checkSetting(name, string(pair[1]))
		if err != nil {
			return err
		}
		values[name] = value
		if name == "requirepass" {
			entries = append(entries, c.server.passwordEntries(value)...)
		} else if !slices.Contains(hostSettings, name) {
			entries = append(entries, shared.Entry{Name: shared.ConfigPrefix + name, Value: value})
		}
	}
	if err := c.storeSettings(entries...); err != nil {
		return settingError(settingName(pairs[0]), err)
	}
	for _, name := range slices.Backward(hostSettings) { // maxclients was checked against the former maxmemory
		value, given := values[name]
		if !given {
			continue
		}
		if err := c.server.applySetting(name, value); err != nil {
			return settingError(name, err)
		}
	}
	return nil
}

// storeSettings takes the precautions of a change of users, because this host may not know the cluster's password yet.
func (c *client) storeSettings(entries ...shared.Entry) error {
	if len(entries) == 0 {
		return nil
	}
	return c.editUsers(func(*userTable) ([]shared.Entry, error) { return entries, nil })
}

// evictionSettings returns those that have no default.
func (s *Server) evictionSettings() map[string]cache.Setting {
	if s.config.Eviction == nil {
		return nil
	}
	return s.config.Eviction()
}
