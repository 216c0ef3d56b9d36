// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"

	"lateral/internal/app/redisconf"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/nodeenv"
)

// uncomparedFlags are the flags that identify a host or its role, that may contain a credential, or that
// the hosts already compare as a directive.
var uncomparedFlags = []string{"help", "service", "host", "config", "runtime-dir", "image-defaults", "join", "join-force",
	"witness", "light", "ephemeral", "founding-hosts", "resp", "resp-password-file", "log-level"}

// comparedFlags returns the flags without a Redis name that lateral join compares between hosts.
func (o *Options) comparedFlags() map[string]cache.Setting {
	flags := maps.Clone(o.OwnFlags)
	maps.DeleteFunc(flags, func(name string, _ cache.Setting) bool { return slices.Contains(uncomparedFlags, name) })
	return flags
}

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
	if nodeenv.Persists(p.Config) {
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
