// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"log/slog"
	"slices"

	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// NounsOf returns the vocabulary for messages about a configuration: Redis terms if it has only
// plain databases, and otherwise JCS terms. health.NounsOf makes the same choice for a status.
func NounsOf(c *ccf.Config) textfmt.Nouns {
	declared := func(r ccf.Region) bool { return !health.IsPlainDatabase(r.Name, r.Mode) }
	if (len(c.Regions) == 0 && c.Default.Mode != coherence.Ordered.String()) || slices.ContainsFunc(c.Regions, declared) {
		return textfmt.JCS
	}
	return textfmt.Redis
}

// redisFields maps the key of a log field to the key that is shown to a Redis user. The values of
// these fields are shortened too, which is why some keys map to themselves.
var redisFields = map[string]string{
	"region": "database", "regions": "databases", "elements": "keys", "node": "host", "nodes": "hosts", "member": "host",
	"host": "host", "peer": "peer", "from": "from", "lacking": "lacking", "written_by": "written_by",
}

// redisField rewrites a field of the text log in Redis terms, for a service that has only
// databases. The JSON log is not rewritten, because programs match on its field names.
func redisField(_ []string, a slog.Attr) slog.Attr {
	if a.Key == "endpoint" { // there is only one endpoint, so omit the field
		return slog.Attr{}
	}
	if a.Key == slog.MessageKey {
		return slog.String(a.Key, cmp.Or(redisMessages[a.Value.String()], a.Value.String()))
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

// redisMessages rewords the messages that use a term of JCS clusters.
var redisMessages = map[string]string{"mesh complete": "all links are up", "mesh incomplete": "links are missing"}
