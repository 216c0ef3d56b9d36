// SPDX-License-Identifier: Apache-2.0

package redisconf

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/redis/setting"
)

// The known directives are the settings in package setting, plus the remaining directives of Redis
// 6 to 8 and Valkey 9, which are listed here.
var (
	// singleValued lists the directives that take one value, where that value decides whether the
	// line is accepted, refused or reported as having no effect.
	singleValued = strings.Fields(`appenddirname appendfilename dbfilename daemonize enable-debug-command
		enable-module-command enable-protected-configs include sanitize-dump-payload
		tls-auth-clients-user tls-auto-reload-interval tls-ciphers tls-ciphersuites tls-client-cert-file tls-client-key-file
		tls-client-key-file-pass tls-cluster tls-dh-params-file tls-key-file-pass tls-prefer-server-ciphers tls-replication
		tls-session-cache-size tls-session-cache-timeout tls-session-caching`)

	// multiValued lists directives that may have more than one value.
	multiValued = strings.Fields(`latency-tracking-info-percentiles loadmodule oom-score-adj-values
		rdma-bind rename-command replicaof save sentinel shutdown-on-sigint shutdown-on-sigterm slaveof user`)

	// processDirectives control how the Redis process runs and logs.
	processDirectives = strings.Fields(`daemonize logfile pidfile supervised syslog-enabled`)

	// otherVersionDirectives, and all directives that start with one of ignoredPrefixes, concern parts
	// of Redis that Lateral does not have. Those of Redis 7.4 are in setting.RedisOnlySettings.
	otherVersionDirectives = strings.Fields(`availability-zone dual-channel-replication-enabled extended-redis-compatibility
		gopher-enabled hash-seed import-mode key-load-delay key-memory-histograms log-timestamp-format lookahead
		lua-replicate-commands mptcp prefetch-batch-max-size primaryauth primaryuser slot-migration-max-failover-repl-bytes
		use-exit-on-panic vset-force-single-threaded-execution watchdog-period`)
	ignoredPrefixes = strings.Fields(`active-defrag- aof- array- auto-aof- cluster- commandlog- crash- hash-max- lazyfree- list-
		oom-score- rdb- rdma- repl- replica- set-max- slave- slowlog-entry- stream- syslog- zset-max-`)

	nonSettings = withRedisOnly(slices.Concat(singleValued, multiValued, processDirectives, otherVersionDirectives, []string{"oom-score-adj"}))
)

// withRedisOnly adds the settings of Redis 7.4 that are neither in names, nor known by their prefix.
func withRedisOnly(names []string) []string {
	for _, name := range slices.Sorted(maps.Keys(setting.RedisOnlySettings)) {
		if ignoredPrefixOf(name) == "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// Names returns the names of the known directives. It omits per-database settings, and directives
// that are known only by their prefix.
func Names() (names []string) {
	for _, row := range setting.All() {
		if !row.PerDatabase() {
			names = append(names, strings.Fields(row.Name+" "+row.Alias)...)
		}
	}
	return append(names, nonSettings...)
}

// Known reports whether Redis, Valkey or Lateral has a directive.
func Known(name string) bool {
	return setting.Lookup(name) != nil || slices.Contains(nonSettings, name) || ignoredPrefixOf(name) != ""
}

// TakesSeveral reports whether a directive may have more than one value.
func TakesSeveral(name string) bool {
	row := setting.Lookup(name)
	return slices.Contains(multiValued, name) || (row != nil && row.Type.Several)
}

func ignoredPrefixOf(name string) string {
	for _, prefix := range ignoredPrefixes {
		if strings.HasPrefix(name, prefix) {
			return prefix
		}
	}
	return ""
}

// choices holds the allowed values of the singleValued directives that are enumerations.
var choices = map[string]string{
	"sanitize-dump-payload": "yes no clients", "daemonize": "yes no",
	"enable-debug-command": "yes no local", "enable-module-command": "yes no local", "enable-protected-configs": "yes no local",
	"tls-cluster": "yes no", "tls-replication": "yes no", "tls-session-caching": "yes no",
}

// set validates and stores the value of a directive that package setting defines.
func (r *reader) set(row *setting.Setting, l Line) error {
	text := strings.Join(l.Args, " ")
	// Lateral always limits the table for client-side caching. A tracking-table-max-keys of 0
	// (unlimited), or above the maximum, therefore has no effect.
	if row == setting.TrackedKeys && isUnlimited(text) {
		return errUnused
	}
	value, err := row.Parse(text, r.Get(row))
	// Redis accepts neither a plus sign nor leading zeros in an integer.
	asInRedis := !row.Type.Integer || value.Text == text
	switch {
	case row.Type.Expected != "" && (err != nil || !asInRedis):
		return fmt.Errorf("%.40q is not %s", text, row.Type.Expected)
	case err != nil:
		return err
	case row == setting.Bind:
		r.Bind, err = addresses(l.Args)
	case row == setting.Dir:
		r.Dir = r.path(l, text)
		// As in Redis, later relative paths in files are resolved against dir.
		if !l.isFlag() {
			r.base = r.Dir
		}
	case row == setting.RequirePass && text != "":
		value.Text = Redacted
	}
	r.Set(row, value)
	r.directives[l.Name] = cache.Setting{Value: value.Text, Where: l.Pos.String()}
	return err
}

func isUnlimited(trackedKeys string) bool {
	n, err := strconv.ParseUint(trackedKeys, 10, 31)
	return err == nil && (n == 0 || n > setting.MaxTrackedKeys)
}

// applyNonSetting applies a directive that is not among the settings of package setting. Some
// directives are only validated here, and reader.finish applies their last line later.
func (r *reader) applyNonSetting(l Line) (err error) {
	value := l.Args[0]
	if allowed := strings.Fields(choices[l.Name]); len(allowed) > 0 {
		value = strings.ToLower(value)
		if !slices.Contains(allowed, value) {
			return fmt.Errorf("%.40q is not one of %s", l.Args[0], strings.Join(allowed, ", "))
		}
	}
	switch l.Name {
	case "include":
		return r.include(l)
	case "save":
		r.snapshots, err = savePoints(l.Args)
	case "user":
		return r.user(l)
	case "rename-command":
		return r.renameCommand(l)
	case "replicaof":
		if len(l.Args) != 2 {
			return errorWithRemedy("Lateral cannot be a replica of another server", "add a host with lateral invite; copy a Redis with lateral import redis://HOST:PORT")
		}
	case "loadmodule":
		return errorWithRemedy("modules are not supported", "remove the line; the error reply to each module command suggests an alternative")
	case "sentinel":
		return errorWithRemedy("Lateral needs no sentinel.conf, since the hosts fail over automatically", "remove it; sentinel-port 26379 serves Sentinel clients")
	case "enable-debug-command", "enable-module-command", "enable-protected-configs", "daemonize":
		if value != "no" {
			return errUnused
		}
	case "logfile":
		if value != "" {
			return errUnused
		}
	default:
		if !slices.Contains(singleValued, l.Name) {
			return errUnused
		}
	}
	return err
}

// savePoints validates the arguments of save, and reports whether they turn snapshots on.
func savePoints(args []string) (bool, error) {
	if len(args) == 1 && args[0] == "" {
		return false, nil
	}
	invalid := func(arg string) bool {
		_, err := strconv.ParseUint(arg, 10, 63)
		return err != nil
	}
	if len(args)%2 != 0 || slices.ContainsFunc(args, invalid) {
		return false, errorWithRemedy("these are not pairs of seconds and changes", `write save 60 1 to keep data on disk, or save "" to keep it only in memory`)
	}
	return true, nil
}

var hostName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)

// addresses parses the arguments of bind.
func addresses(args []string) (list []Address, err error) {
	if len(args) == 1 && args[0] == "" {
		return nil, nil // bind "" means no TCP listener
	}
	for _, arg := range args {
		host, optional := strings.CutPrefix(arg, "-")
		switch _, invalid := netip.ParseAddr(host); {
		case host == "*":
			host = "0.0.0.0"
		case host == "::*":
			host = "::"
		case invalid != nil && !hostName.MatchString(host):
			return nil, errors.New(strconv.Quote(arg) + " is not an address; write addresses without ports, with blanks between them")
		}
		list = append(list, Address{host, optional})
	}
	return list, nil
}
