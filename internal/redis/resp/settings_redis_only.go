// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"slices"

	"lateral/internal/redis/command"
	"lateral/internal/redis/setting"
)

// CONFIG also knows the settings of Redis that control nothing in Lateral (setting.RedisOnly). A
// host remembers their values until it restarts, only so that a client can read back what it has set.

// allOptions returns Lateral's own options together with those of Redis.
func (s *Server) allOptions() map[string]string {
	all := s.reportedOptions()
	for name, row := range setting.RedisOnlySettings {
		if value, isSet := s.settings.tuned.Load(row); isSet {
			all[name] = value.(string)
		} else if _, reported := all[name]; !reported {
			all[name] = row.Default
		}
	}
	for _, row := range setting.All() {
		if _, reported := all[row.Name]; !reported && !row.PerDatabase() {
			all[row.Name] = s.settings.Get(row).Text
		}
	}
	return all
}

// runConfigSet implements CONFIG SET. It changes all the options or none.
func runConfigSet(c *client, pairs [][]byte) (err error) {
	if len(pairs)%2 != 0 {
		return command.ErrSyntax
	}
	var own [][]byte
	values, current := map[*setting.RedisOnly]string{}, c.server.allOptions()
	for pair := range slices.Chunk(pairs, 2) {
		name := settingName(pair[0])
		row := setting.RedisOnlySettings[name]
		switch _, repeated := values[row]; {
		case row == nil:
			own = append(own, pair...)
		case repeated:
			err = errors.New("duplicate parameter")
		default:
			values[row], err = row.Parse(string(pair[1]), current[name])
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
