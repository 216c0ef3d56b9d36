// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/db/shared"
	"lateral/internal/redis/command"
	"lateral/internal/redis/setting"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/eviction"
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

func (s *Server) countDatabases() (databases int) {
	for index := range s.space.Databases() {
		databases = max(databases, index+1)
	}
	for index := range s.config.OnDemand {
		databases = max(databases, index+1)
	}
	return databases
}

// reportedOptions returns the options that describe Lateral, with their current values.
func (s *Server) reportedOptions() map[string]string {
	all := map[string]string{}
	// Start with this host's configuration, and override it with the values in force.
	for name, own := range s.config.Directives {
		all[name] = own.Value
	}
	for _, row := range setting.All() {
		if row.Scope != setting.Start && !row.PerDatabase() {
			all[row.Name] = s.settings.Get(row).Text
		}
		if row.Alias != "" {
			all[row.Alias] = all[row.Name]
		}
	}
	clusterEnabled := "no"
	if s.config.ClusterEnabled {
		clusterEnabled = "yes"
	}
	memory, appendOnly := s.memoryStatus(), "no"
	if s.nodeStatus().OnDisk() != nil {
		appendOnly = "yes"
	}
	// Add the options whose effective value the server computes, and the Redis options that cannot
	// be set.
	maps.Copy(all, map[string]string{
		"aclfile":            s.config.Logins.File,
		"acllog-max-len":     strconv.FormatInt(s.users.denials.Limit.Load(), 10),
		"appendonly":         appendOnly,
		"cluster-enabled":    clusterEnabled,
		"databases":          strconv.Itoa(s.countDatabases()),
		"dbfilename":         dumpFile,
		"dir":                s.config.SaveDir,
		"latency-tracking":   "yes",
		"maxclients":         strconv.Itoa(s.maxClients()),
		"maxmemory":          strconv.FormatInt(memory.Limit, 10),
		"maxmemory-clients":  strconv.FormatInt(memory.ClientLimit, 10),
		"proto-max-bulk-len": strconv.Itoa(wire.MaxBulk),
		"requirepass":        s.requirePass(),
		"save":               "",
		"tcp-keepalive":      "15",
	})
	for name, value := range s.config.Shared.All(shared.ConfigPrefix) {
		if setting.Lookup(name) == setting.DatabaseFsync {
			all[name] = value
		}
	}
	for name, inForce := range s.evictionSettings() {
		all[name] = inForce.Value
	}
	all[eviction.PolicyName] = s.evictionPolicy(&memory)
	return all
}

func runConfig(c *client, args [][]byte) error {
	switch sub, rest := args[1], args[2:]; {
	case wire.IsWord(sub, "get") && len(rest) > 0:
		options := c.server.allOptions()
		if c.onClusterPort {
			options[setting.ClusterEnabled.Name] = "yes"
		}
		writeOptions(&c.out, options, rest)
	case wire.IsWord(sub, "set") && len(rest) > 1:
		if err := runConfigSet(c, rest); err != nil {
			return err
		}
		c.out.OK()
	case wire.IsWord(sub, "rewrite") && len(rest) == 0:
		c.out.OK()
		return c.server.checkPersistent()
	case wire.IsWord(sub, "resetstat") && len(rest) == 0:
		c.server.resetStats()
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
