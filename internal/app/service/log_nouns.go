// SPDX-License-Identifier: Apache-2.0

package service

import (
	"log/slog"
	"slices"

	"lateral/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// NounsOf is health.NounsOf for a configuration.
func NounsOf(c *ccf.Config) textfmt.Nouns {
	declared := func(r ccf.Region) bool { return !health.IsPlainDatabase(r.Name, r.Mode) }
	if (len(c.Regions) == 0 && c.Default.Mode != coherence.Ordered.String()) || slices.ContainsFunc(c.Regions, declared) {
		return textfmt.JCS
	}
	return textfmt.Redis
}

// redisFields has the fields of the log that hold a name or are called by a word of JCS, with their keys for a Redis user.
var redisFields = map[string]string{
	"region": "database", "regions": "databases", "elements": "keys", "node": "host", "nodes": "hosts", "member": "host",
	"host": "host", "peer": "peer", "from": "from", "lacking": "lacking", "written_by": "written_by",
}

// redisField labels a field of the text log where there are only databases. The JSON log has the same fields
// everywhere, because programs match them.
func redisField(_ []string, a slog.Attr) slog.Attr {
	if a.Key == "endpoint" { // there is only one
		return slog.Attr{}
	}
	key, listed := redisFields[a.Key]
	if !listed {
		return a
	}
	if a.Value.Kind() == slog.KindString {
		return slog.String(key, textfmt.Redis.Name(a.Value.String()))
	}
	return slog.Attr{Key: key, Value: a.Value}
}
