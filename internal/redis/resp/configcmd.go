// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/db/order"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/eviction"
	"lateral/internal/transfer/archive/retention"
)

// options are the settings that CONFIG SET changes.
type options struct {
	changing sync.Mutex        // held while a setting is applied, so that Config.Notified gets the last value last
	own      map[string]string // the values at the start, without those of the cluster
	unwatch  func()

	maxClients    atomic.Int64
	idleSeconds   atomic.Int64 // 0: no timeout
	trackedKeys   atomic.Int64
	minReplicas   atomic.Int64
	maxLag        atomic.Int64           // in seconds
	lastCopyDelay atomic.Int64           // in ms
	classes       atomic.Pointer[string] // of notifications, as parseClasses returns them; set by New
	appendFsync   atomic.Pointer[string]
	backupEvery   atomic.Pointer[string] // set by New
	keepFlushed   atomic.Pointer[string] // set by New
}

func (o *options) init(c *Config) {
	o.maxClients.Store(int64(c.MaxClients))
	o.idleSeconds.Store(int64(c.IdleTimeout / time.Second))
	o.trackedKeys.Store(int64(c.TrackedKeys))
	o.maxLag.Store(defaultMaxLag)
	o.lastCopyDelay.Store(order.MaxLastCopyDelay.Milliseconds())
	o.appendFsync.Store(new("everysec"))
}

func (o *options) notifyClasses() string { return *o.classes.Load() }

func (s *Server) setClasses(classes string) {
	s.options.classes.Store(&classes)
	if err := s.reviewEvents(); err != nil {
		s.config.Logger.Error("keyspace notifications cannot be sent", "error", err)
	}
}

// A setter checks a value of an option, and returns the function that applies it.
type setter func(s *Server, value string) (apply func(), err error)

var setters = map[string]setter{
	"client-output-buffer-limit": outputLimitSetter,
	retention.BackupsName:        backupEverySetter,
	retention.FlushedName:        keepFlushedSetter,

	"maxclients": maxClientsSetter,
	"maxmemory":  maxMemorySetter,
	"timeout":    numberSetter(0, 1<<30, func(s *Server, n int64) { s.options.idleSeconds.Store(n) }),
	"tracking-table-max-keys": numberSetter(1, 1_000_000, func(s *Server, n int64) {
		s.options.trackedKeys.Store(n)
		s.tracking.shrink()
	}),
	"appendfsync":               appendFsyncSetter,
	"busy-reply-threshold":      busySetter,
	"acllog-max-len":            denialsSetter,
	"acl-pubsub-default":        channelDefaultSetter,
	"min-replicas-to-write":     minReplicasSetter,
	"min-replicas-max-lag":      maxLagSetter,
	"last-copy-max-delay":       lastCopyDelaySetter,
	"notify-keyspace-events":    classesSetter,
	"slowlog-log-slower-than":   numberSetter(-1, math.MaxInt64, func(s *Server, n int64) { s.slowLog.micros.Store(n) }),
	"slowlog-max-len":           numberSetter(0, math.MaxInt64, func(s *Server, n int64) { s.slowLog.setLength(n) }),
	"latency-monitor-threshold": numberSetter(0, math.MaxInt64, func(s *Server, n int64) { s.spikes.millis.Store(n) }),
}

// defaultBusyThreshold is that of Redis.
const defaultBusyThreshold = 5 * time.Second

var busySetter = numberSetter(0, math.MaxInt64, func(s *Server, ms int64) {
	s.space.SetBusyThreshold(time.Duration(min(ms, keyspace.MaxLifetime)) * time.Millisecond)
})

// defaultMaxLag is that of Redis.
const defaultMaxLag = 10

var (
	minReplicasSetter = numberSetter(0, math.MaxInt32, func(s *Server, n int64) { s.options.minReplicas.Store(n) })
	maxLagSetter      = numberSetter(0, math.MaxInt32, func(s *Server, n int64) { s.options.maxLag.Store(n) })
)

var lastCopyDelaySetter = numberSetter(0, order.MaxLastCopyDelay.Milliseconds(), func(s *Server, ms int64) {
	s.options.lastCopyDelay.Store(ms)
	if s.config.Order != nil {
		s.config.Order.SetLastCopyDelay(time.Duration(ms) * time.Millisecond)
	}
})

// replicasToWrite is 0 if either option is, as in Redis. Beyond that the lag does not matter, because a current copy
// has every answered write.
func (o *options) replicasToWrite() int {
	if o.maxLag.Load() == 0 {
		return 0
	}
	return int(o.minReplicas.Load())
}

// appendFsyncSetter takes "no" for "everysec", which costs a client nothing.
func appendFsyncSetter(s *Server, value string) (func(), error) {
	value = strings.ToLower(value)
	if !slices.Contains([]string{"everysec", "always", "no"}, value) {
		return nil, errors.New("argument(s) must be one of the following: everysec, always, no")
	}
	return func() {
		s.options.appendFsync.Store(&value)
		always := value == "always"
		if s.config.Order != nil {
			s.config.Order.SyncAlways(always)
		}
		if always && !s.space.Regions().AllSyncable() {
			s.log.Warn("appendfsync always has no effect on databases that are not on disk, or whose Mode is not ordered")
		}
	}, nil
}

func numberSetter(least, most int64, set func(s *Server, n int64)) setter {
	return func(s *Server, value string) (func(), error) {
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil {
			return nil, errors.New("argument couldn't be parsed into an integer")
		}
		if n < least || n > most {
			return nil, fmt.Errorf("argument must be between %d and %d inclusive", least, most)
		}
		return func() { set(s, n) }, nil
	}
}

func maxClientsSetter(s *Server, value string) (func(), error) {
	apply, err := numberSetter(1, 1<<20, func(s *Server, n int64) { s.options.maxClients.Store(n) })(s, value)
	n, _ := strconv.Atoi(value)
	switch most := s.limits.Load().clients; {
	case err != nil || n <= most:
		return apply, err
	case most == s.config.ClientCeiling:
		return nil, fmt.Errorf("the limit of open files allows at most %d clients", most)
	default:
		return nil, fmt.Errorf("maxmemory allows at most %d clients", most)
	}
}

func maxMemorySetter(s *Server, value string) (func(), error) {
	if s.config.Limit == nil {
		return nil, errUnchangeable
	}
	bytes, err := s.config.Limit.Parse(value)
	if err != nil {
		return nil, err
	}
	return func() {
		s.config.Limit.Set(bytes)
		s.fitLimits()
		s.tracking.shrink()
	}, nil
}

var errUnchangeable = errors.New("lateral does not let clients change it")

// equivalents say how a service gets what an option of Redis sets.
var equivalents = []struct{ options, instead string }{
	{"save appendonly", "Persist in the cache.ccf keeps data on disk, as lateral run does by default; backup-every writes RDB files regularly"},
	{"dir dbfilename", "start the service with --dir; lateral backup writes an RDB file anywhere"},
	{"port bind unixsocket unixsocketperm tls-port protected-mode databases", "start the service with the flag of this name"},
	{"loglevel", "run lateral loglevel"},
	{"maxmemory-clients", "the limits of clients follow maxmemory"},
}

// equivalentOf returns the end of an error about an option; "" if it has no equivalent.
func equivalentOf(name string) string {
	for _, e := range equivalents {
		if slices.Contains(strings.Fields(e.options), name) {
			return " (lateral: " + e.instead + ")"
		}
	}
	return ""
}

// CheckNotifications returns an error unless classes is a value of notify-keyspace-events.
func CheckNotifications(classes string) error {
	if _, err := parseClasses(classes); err != nil {
		return fmt.Errorf("keyspace notifications %.40q: %w", classes, err)
	}
	return nil
}

func classesSetter(s *Server, value string) (func(), error) {
	classes, err := parseClasses(value)
	if err != nil {
		return nil, err
	}

	return func() {
		s.setClasses(classes)
		if s.config.Notified != nil {
			s.config.Notified(formatClasses(classes))
		}
	}, nil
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

// reportedOptions returns the options that clients ask for.
func (s *Server) reportedOptions() map[string]string {
	memory := s.memoryStatus()
	busyThreshold := strconv.FormatInt(s.space.BusyThreshold().Milliseconds(), 10)
	minReplicas, maxLag := strconv.FormatInt(s.options.minReplicas.Load(), 10), strconv.FormatInt(s.options.maxLag.Load(), 10)
	appendOnly := "no"
	if s.nodeStatus().OnDisk() != nil {
		appendOnly = "yes"
	}
	all := map[string]string{
		"appendfsync":                *s.options.appendFsync.Load(),
		"appendonly":                 appendOnly,
		"busy-reply-threshold":       busyThreshold,
		"client-output-buffer-limit": s.outputLimits.Load().String(),
		"cluster-enabled":            "no",
		"dbfilename":                 dumpFile,
		"dir":                        s.config.SaveDir,
		"databases":                  strconv.Itoa(s.countDatabases()),
		"last-copy-max-delay":        strconv.FormatInt(s.options.lastCopyDelay.Load(), 10),
		"latency-monitor-threshold":  strconv.FormatInt(s.spikes.millis.Load(), 10),
		"latency-tracking":           "yes",
		"lua-time-limit":             busyThreshold,
		"maxclients":                 strconv.Itoa(s.maxClients()),
		"maxmemory":                  strconv.FormatInt(memory.Limit, 10),
		"maxmemory-clients":          strconv.FormatInt(memory.ClientLimit, 10),
		"min-replicas-max-lag":       maxLag,
		"min-replicas-to-write":      minReplicas,
		"min-slaves-max-lag":         maxLag,
		"min-slaves-to-write":        minReplicas,
		"notify-keyspace-events":     formatClasses(s.options.notifyClasses()),
		"proto-max-bulk-len":         strconv.Itoa(wire.MaxBulk),
		"save":                       "",
		"slowlog-log-slower-than":    strconv.FormatInt(s.slowLog.micros.Load(), 10),
		"slowlog-max-len":            strconv.FormatInt(s.slowLog.length.Load(), 10),
		"aclfile":                    s.config.Logins.File,
		"acllog-max-len":             strconv.FormatInt(s.users.denials.Limit.Load(), 10),
		"acl-pubsub-default":         channelDefaults[s.users.allChannels.Load()],
		retention.BackupsName:        *s.options.backupEvery.Load(),
		retention.FlushedName:        *s.options.keepFlushed.Load(),
		"tcp-keepalive":              "15",
		"timeout":                    strconv.FormatInt(s.options.idleSeconds.Load(), 10),
		"tracking-table-max-keys":    strconv.FormatInt(s.options.trackedKeys.Load(), 10),
	}
	all["requirepass"] = s.requirePass()
	for name, setting := range s.config.Directives {
		if _, reported := all[name]; !reported {
			all[name] = setting.Value
		}
	}
	maps.Copy(all, eviction.Defaults)
	for name, setting := range s.evictionSettings() {
		all[name] = setting.Value
	}
	all[eviction.PolicyName] = s.evictionPolicy(&memory)
	return all
}

func runConfig(c *client, args [][]byte) error {
	switch sub, rest := args[1], args[2:]; {
	case wire.IsWord(sub, "get") && len(rest) > 0:
		writeOptions(&c.out, c.server.reportedOptions(), rest)
	case wire.IsWord(sub, "set") && len(rest) > 1:
		if err := c.setOptions(rest); err != nil {
			return err
		}
		c.out.OK()
	case wire.IsWord(sub, "rewrite") && len(rest) == 0:
		c.out.OK()
		return c.server.checkKept()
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
