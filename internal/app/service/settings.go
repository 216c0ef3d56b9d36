// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/redisconf"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/redis/setting"
)

// Settings returns the value and source of every setting that the service starts with, except the
// keys of a cache.ccf and the values that the cluster has stored. Secrets are redacted. p must be
// the result of Resolve.
func (o *Options) Settings(p *Plan) map[string]cache.Setting {
	all := map[string]cache.Setting{}
	// The defaults of the Redis-style settings mean nothing to a service without Redis clients.
	if len(o.Resp) > 0 {
		defaults := setting.NewValues()
		for _, row := range setting.All() {
			if !row.PerDatabase() {
				all[row.Name] = cache.Setting{Value: defaults.Get(row).Text, Where: byDefault}
			}
		}
		all[witnessadmin.Name] = cache.Setting{Value: witnessadmin.Off, Where: byDefault}
	}
	maps.Copy(all, o.OwnFlags)
	addHostKeys(all, p.Config)
	// Replace the values that Resolve has derived from other settings or from the environment.
	replace := func(name, value string, directives ...string) {
		given, listed := all[name]
		for _, directive := range directives {
			if given.Where == byDefault && o.redis.Has(directive) {
				given.Where = o.redis.Where(directive).String()
			}
		}
		if listed {
			all[name] = cache.Setting{Value: value, Where: given.Where}
		}
	}
	hostname, _ := os.Hostname() // without a hostname, the start fails and asks for --host
	replace("host", cmp.Or(o.Host, hostname))
	replace("service", o.Service)
	replace("config", strings.Join(slices.Concat(p.Files, o.RedisFiles), ","))
	replace("runtime-dir", o.RuntimeDir)
	replace("resp", strings.Join(o.Resp, ",")) // a URL may have had a password
	replace("http", strings.Join(o.HTTP, ","))
	replace("metrics", o.Metrics)
	replace("log", o.Log, "log-format")
	replace("log-level", o.LogLevel, "loglevel")
	// Config.Directives has these two if the service has a TCP port, or keeps data on disk.
	replace("port", "0")
	replace("appendonly", "no")
	if o.Join != "" && !strings.HasPrefix(o.Join, "@") {
		replace("join", redisconf.Redacted) // an invitation contains the cluster's secret
	}
	maps.Copy(all, o.redis.Directives()) // Config.Directives is empty if the files have errors
	maps.Copy(all, p.Config.Directives)
	// As in CONFIG GET, dir is where scripts find dump.rdb, which is inside the configured directory.
	if dir := o.saveDir(); dir != "" {
		replace("dir", dir)
	}
	return all
}

// addHostKeys updates the flags that are shortcuts for ccf keys, if a file sets the key. For
// example, lateral join --light writes the key Light.
func addHostKeys(all map[string]cache.Setting, c *ccf.Config) {
	for _, a := range ccffiles.Endpoints(c) {
		update := func(flag, key string, isSet bool, value string) {
			if isSet && all[flag].Where == byDefault {
				all[flag] = cache.Setting{Value: value, Where: ccffiles.Position(a, key).String()}
			}
		}
		update("witness", "Witness", a.Lateral.Witness, "yes")
		update("light", "Light", a.Lateral.Light, "yes")
		update("ephemeral", "Ephemeral", a.Lateral.Ephemeral, "yes")
		update("founding-hosts", "FoundingHosts", a.Lateral.FoundingHosts > 0, strconv.Itoa(a.Lateral.FoundingHosts))
	}
}

// hostSettings implements resp.Config.HostSettings.
func (v *service) hostSettings() map[string]cache.Setting {
	all := v.options.Settings(v.plan)
	configured, err := ParseLevel("", v.options.LogLevel) // fails for @FILE, which is shown as given
	if level := v.level.Level(); err == nil && level != configured {
		all["log-level"] = cache.Setting{Value: strings.ToLower(level.String()), Where: "lateral loglevel, until this host restarts"}
	}
	return all
}

// redisFile returns the absolute path of the service's first redis.conf, or "".
func (o *Options) redisFile() string {
	if len(o.RedisFiles) == 0 {
		return ""
	}
	path, _ := filepath.Abs(o.RedisFiles[0]) // the path is only reported, so "" is an acceptable result
	return path
}
