// SPDX-License-Identifier: Apache-2.0

package redisconf

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/storage/eviction"
	"lateral/internal/transfer/archive/retention"

	"lateral/internal/redis/resp/outputlimit"
)

// The directives are those of Redis 6 to 8 and of Valkey 9, those of package retention, backup-dir and last-copy-max-delay.
var (
	// Applied are the directives with an equivalent and one value.
	Applied = strings.Fields(`acl-pubsub-default aclfile acllog-max-len appendfsync appendonly busy-reply-threshold dir latency-monitor-threshold log-format loglevel maxclients
		databases hide-user-data-from-log lfu-decay-time lfu-log-factor maxmemory maxmemory-policy min-replicas-max-lag min-replicas-to-write
		notify-keyspace-events port protected-mode requirepass slowlog-log-slower-than slowlog-max-len timeout
		tls-auth-clients tls-ca-cert-dir tls-ca-cert-file tls-cert-file tls-key-file tls-port tls-protocols tracking-table-max-keys
		unixsocket unixsocketgroup unixsocketperm backup-dir backup-every keep-flushed last-copy-max-delay`)

	// examined have one value, which decides whether they are refused or reported.
	examined = strings.Fields(`appenddirname appendfilename cluster-enabled dbfilename daemonize enable-debug-command
		enable-module-command enable-protected-configs include sanitize-dump-payload
		tls-auth-clients-user tls-auto-reload-interval tls-ciphers tls-ciphersuites tls-client-cert-file tls-client-key-file
		tls-client-key-file-pass tls-cluster tls-dh-params-file tls-key-file-pass tls-prefer-server-ciphers tls-replication
		tls-session-cache-size tls-session-cache-timeout tls-session-caching`)

	// several may have more than one value.
	several = strings.Fields(`bind client-output-buffer-limit latency-tracking-info-percentiles loadmodule oom-score-adj-values
		rdma-bind rename-command replicaof save sentinel shutdown-on-sigint shutdown-on-sigterm user`)

	// ofProcess say how the process runs and logs.
	ofProcess = strings.Fields(`daemonize logfile pidfile supervised syslog-enabled`)

	// tuning and the families concern parts of Redis that a service does not have.
	tuning = strings.Fields(`active-expire-effort activedefrag activerehashing always-show-logo aof_rewrite_cpulist
		availability-zone bgsave-cpulist bgsave_cpulist bind-source-addr bio-cpulist bio_cpulist
		client-query-buffer-limit disable-thp dual-channel-replication-enabled dynamic-hz extended-redis-compatibility
		gopher-enabled hash-seed hll-sparse-max-bytes hz ignore-warnings import-mode io-threads io-threads-do-reads jemalloc-bg-thread
		key-load-delay key-memory-histograms latency-tracking locale-collate log-timestamp-format lookahead lua-replicate-commands
		masterauth masteruser max-new-connections-per-cycle max-new-tls-connections-per-cycle maxmemory-clients
		maxmemory-eviction-tenacity maxmemory-samples mptcp no-appendfsync-on-rewrite
		oom-score-adj prefetch-batch-max-size primaryauth primaryuser proc-title-template propagation-error-behavior proto-max-bulk-len
		rdbchecksum rdbcompression server-cpulist server_cpulist set-proc-title shutdown-timeout slot-migration-max-failover-repl-bytes
		socket-mark-id stop-writes-on-bgsave-error tcp-backlog tcp-keepalive use-exit-on-panic vset-force-single-threaded-execution
		watchdog-period`)
	families = strings.Fields(`active-defrag- aof- array- auto-aof- cluster- commandlog- crash- hash-max- lazyfree- list-
		oom-score- rdb- rdma- repl- replica- set-max- slave- slowlog-entry- stream- syslog- zset-max-`)

	aliases = map[string]string{"slaveof": "replicaof", "lua-time-limit": "busy-reply-threshold",
		"min-slaves-to-write": "min-replicas-to-write", "min-slaves-max-lag": "min-replicas-max-lag"}

	names = slices.Concat(Applied, examined, several, ofProcess, tuning, slices.Sorted(maps.Keys(aliases)))
)

// Names returns the known directives, but for the families of those without effect.
func Names() []string { return slices.Clone(names) }

// Known reports whether Redis or Valkey has a directive.
func Known(name string) bool {
	return slices.Contains(names, name) || familyOf(name) != "" || eviction.IsSetting(name)
}

// TakesSeveral reports whether a directive may have more than one value.
func TakesSeveral(name string) bool { return slices.Contains(several, name) || name == "slaveof" }

func familyOf(name string) string {
	for _, prefix := range families {
		if strings.HasPrefix(name, prefix) {
			return prefix
		}
	}
	return ""
}

const maxInt = math.MaxInt32

// choices are the values of the directives that take one of a few words.
var choices = map[string]string{
	"acl-pubsub-default": "allchannels resetchannels", "sanitize-dump-payload": "yes no clients",
	"appendfsync": "always everysec no", "appendonly": "yes no", "cluster-enabled": "yes no", "daemonize": "yes no",
	"enable-debug-command": "yes no local", "enable-module-command": "yes no local", "enable-protected-configs": "yes no local",
	"hide-user-data-from-log": "yes no", "protected-mode": "yes no",
	"log-format": "legacy logfmt json", "loglevel": "debug verbose notice warning nothing info warn error",
	"maxmemory-policy": "noeviction allkeys-lru allkeys-lfu allkeys-lrm allkeys-random " +
		"volatile-lru volatile-lfu volatile-lrm volatile-random volatile-ttl",
	"tls-auth-clients": "yes no optional", "tls-cluster": "yes no", "tls-replication": "yes no", "tls-session-caching": "yes no",
}

var (
	logLevels  = map[string]string{"verbose": "info", "notice": "info", "warning": "warn", "nothing": "error"}
	logFormats = map[string]string{"legacy": "text", "logfmt": "text", "json": "json"}
)

// set checks the values of a line and stores them. What finish reads from the last line is only checked.
func (r *reader) set(l Line) (err error) {
	value := l.Args[0]
	if allowed := strings.Fields(choices[l.Name]); len(allowed) > 0 {
		value = strings.ToLower(value)
		if !slices.Contains(allowed, value) {
			return advise(fmt.Sprintf("%.40q is no valid value", l.Args[0]), "write one of "+strings.Join(allowed, ", "))
		}
	}
	if eviction.IsSetting(l.Name) {
		r.Options[l.Name], err = eviction.Canonical(l.Name, value)
		return err
	}
	switch l.Name {
	case "include":
		return r.include(l)
	case "dir":
		r.Dir = r.path(l, value)
		if !l.isFlag() {
			r.base = r.Dir
		}
	case "port":
		r.Port, err = number(value, 0, math.MaxUint16)
	case "tls-port":
		r.TLS.Port, err = number(value, 0, math.MaxUint16)
	case "bind":
		r.Bind, err = addresses(l.Args)
	case "unixsocketperm":
		r.SocketMode, err = permissions(value)
	case "unixsocketgroup":
		r.SocketGroup = value
	case "save":
		r.snapshots, err = savePoints(l.Args)
	case "maxmemory":
		r.MaxMemory, err = size(value)
	case "loglevel":
		r.LogLevel = cmp.Or(logLevels[value], value)
	case "log-format":
		r.LogFormat = logFormats[value]
	case "acl-pubsub-default", "appendfsync":
		r.Options[l.Name] = value
	case retention.BackupsName, retention.FlushedName:
		r.Options[l.Name], err = value, retention.Check(l.Name, value)
	case "user":
		return r.user(l)
	case "rename-command":
		return r.renameCommand(l)
	case "replicaof":
		if len(l.Args) != 2 {
			return advise("there are no replicas", "add a host with lateral invite; copy a Redis with lateral import redis://HOST:PORT")
		}
	case "loadmodule":
		return advise("modules are not supported", "remove it; the error of each such command says what takes its place")
	case "sentinel":
		return advise("there is no Sentinel, since every host takes writes", "run lateral on each host, and add hosts with lateral invite")
	default:
		return r.setClientOption(l, value)
	}
	return err
}

// setClientOption is set for the directives about connections and commands, and for those that store nothing.
func (r *reader) setClientOption(l Line, value string) (err error) {
	var n int
	switch l.Name {
	case "maxclients":
		r.MaxClients, err = number(value, 1, maxInt)
	case "timeout":
		n, err = number(value, 0, maxInt)
		r.IdleTimeout = time.Duration(n) * time.Second
	case "notify-keyspace-events":
		r.Notify = value
	case "slowlog-log-slower-than":
		return r.setOption(l, -1, maxInt)
	case "acllog-max-len", "slowlog-max-len", "latency-monitor-threshold", "busy-reply-threshold":
		return r.setOption(l, 0, maxInt)
	case "client-output-buffer-limit": // each line names some classes
		r.Options[l.Name] = strings.TrimSpace(r.Options[l.Name] + " " + strings.Join(l.Args, " "))
		_, err = outputlimit.Classes{}.With(r.Options[l.Name])
	case "tracking-table-max-keys":
		n, err = number(value, 0, maxInt)
		if err == nil && (n == 0 || n > 1_000_000) { // the table always has a limit
			return errUnused
		}
		r.Options[l.Name] = value
	case "databases":
		r.Databases, err = number(value, 1, maxInt)
	case "min-replicas-to-write", "min-replicas-max-lag":
		return r.setOption(l, 0, maxInt)
	case "last-copy-max-delay":
		return r.setOption(l, 0, 1000)
	case "enable-debug-command", "enable-module-command", "enable-protected-configs", "daemonize":
		if value != "no" {
			return errUnused
		}
	case "logfile":
		if value != "" {
			return errUnused
		}
	default:
		if !slices.Contains(Applied, l.Name) && !slices.Contains(examined, l.Name) {
			return errUnused
		}
	}
	return err
}

func (r *reader) setOption(l Line, least, most int) error {
	_, err := number(l.Args[0], least, most)
	if err == nil {
		r.Options[l.Name] = l.Args[0]
	}
	return err
}

// number is as strict as Redis, which takes neither a plus nor leading zeros.
func number(text string, least, most int) (int, error) {
	n, err := strconv.Atoi(text)
	inRange := least <= n && n <= most
	if err != nil || !inRange || strconv.Itoa(n) != text {
		return 0, fmt.Errorf("%.40q is not a number from %d to %d", text, least, most)
	}
	return n, nil
}

func size(text string) (int64, error) {
	bytes, err := eviction.ParseSize(text)
	if err != nil {
		return 0, advise(fmt.Sprintf("%.40q is not a size", text), "write a whole number of bytes, or one with kb, mb or gb")
	}
	return bytes, nil
}

func permissions(text string) (fs.FileMode, error) {
	mode, err := strconv.ParseUint(text, 8, 9)
	if err != nil {
		return 0, advise(fmt.Sprintf("%.40q is not an octal mode up to 777", text), "write 700 for the owner, or 770 for the group too")
	}
	return fs.FileMode(mode), nil
}

// savePoints reports whether the arguments of save turn snapshots on.
func savePoints(args []string) (bool, error) {
	if len(args) == 1 && args[0] == "" {
		return false, nil
	}
	invalid := func(arg string) bool {
		_, err := strconv.ParseUint(arg, 10, 63)
		return err != nil
	}
	if len(args)%2 != 0 || slices.ContainsFunc(args, invalid) {
		return false, advise("these are not pairs of seconds and changes", `write save 60 1 to keep data on disk, or save "" not to`)
	}
	return true, nil
}

var hostName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)

func addresses(args []string) (list []Address, err error) {
	if len(args) == 1 && args[0] == "" {
		return nil, nil // no TCP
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
