// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"fmt"
	"net"

	"lateral/internal/app/redisconf"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/local"
)

// directives returns the settings from flags and files under their Redis names, each with its
// origin.
func (o *Options) directives(p *Plan) map[string]cache.Setting {
	all := o.redis.Directives()
	// Lateral's own flags take precedence over the equivalent Redis directives.
	for _, f := range []struct {
		name, flag string
		value      any
	}{
		{"requirepass", "resp-password-file", redisconf.Redacted},
		{"loglevel", "log-level", o.LogLevel},
		{"maxmemory", "maxmemory", p.MaxMemory},
	} {
		if origin := o.Origins[f.flag]; origin != "" {
			all[f.name] = cache.Setting{Value: fmt.Sprint(f.value), Where: origin}
		}
	}
	// Fill in the effective values of the settings that are still unset.
	fallback := func(name, value, where string) {
		all[name] = cmp.Or(all[name], cache.Setting{Value: value, Where: where})
	}
	if p.Config.MaxMemory != nil {
		fallback("maxmemory", fmt.Sprint(p.MaxMemory), p.MemorySource)
	}
	fallback("maxmemory", fmt.Sprint(p.MaxMemory), byDefault)
	fallback("protected-mode", "yes", byDefault)
	if local.Persists(p.Config) {
		fallback("appendonly", "yes", byDefault)
	}
	for _, address := range o.Resp {
		if host, port, err := net.SplitHostPort(address); err == nil {
			fallback("bind", cmp.Or(host, "*"), cmp.Or(o.Origins["resp"], byDefault))
			fallback("port", port, cmp.Or(o.Origins["resp"], byDefault))
		}
	}
	return all
}
