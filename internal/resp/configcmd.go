// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/resp/wire"
)

// settable has the options that CONFIG SET changes, with their minimum and maximum; 0 and 0:
// not a number.
var settable = map[string][2]int{"maxclients": {1, 1 << 20}, "timeout": {0, 1 << 30}, "tracking-table-max-keys": {1, 1_000_000}, "notify-keyspace-events": {}}

// config returns the options that clients ask for. The options of Redis persistence are
// reported as off.
func (f *Front) config() map[string]string {
	databases := 0
	for i := range f.databases() {
		databases = max(databases, i+1)
	}
	for i := range f.c.OnDemand {
		databases = max(databases, i+1)
	}
	m := map[string]string{
		"maxclients": strconv.Itoa(f.options.clients(f.c.MaxClients)), "timeout": strconv.Itoa(int(f.options.idle(f.c.IdleTimeout) / time.Second)),
		"notify-keyspace-events": showNotify(f.options.notify()), "databases": strconv.Itoa(databases),
		"maxmemory": "0", "maxmemory-policy": "noeviction", "save": "", "appendonly": "no", "appendfsync": "everysec",
		"proto-max-bulk-len": strconv.Itoa(wire.MaxBulk), "tcp-keepalive": "15", "cluster-enabled": "no",
		"tracking-table-max-keys":    strconv.Itoa(f.options.number("tracking-table-max-keys", f.c.TrackedKeys)),
		"client-output-buffer-limit": fmt.Sprintf("normal 0 0 0 slave 0 0 0 pubsub %d 0 0", f.c.PushLimit),
		"lua-time-limit":             strconv.Itoa(int(f.c.ScriptTime / time.Millisecond)), "slowlog-log-slower-than": "-1", "latency-monitor-threshold": "0",
	}
	return m
}

func (c *client) runConfig(args [][]byte) {
	switch {
	case isWord(args[1], "get") && len(args) > 2:
		c.configGet(args[2:])
	case isWord(args[1], "set") && len(args) > 3 && len(args)%2 != 0:
		c.out.Error(errSyntax)
	case isWord(args[1], "set") && len(args) > 3:
		if bad := c.configSet(args[2:]); bad != "" {
			c.out.Error(bad)
			return
		}
		c.out.OK()
	case isWord(args[1], "resetstat") && len(args) == 2:
		c.f.reset.Store(c.f.Status())
		c.out.OK()
	default:
		c.otherwise(args)
	}
}

func (c *client) configGet(patterns [][]byte) {
	all := c.f.config()
	var names []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if slices.ContainsFunc(patterns, func(p []byte) bool { return matches(strings.ToLower(string(p)), name) }) {
			names = append(names, name)
		}
	}
	c.out.Map(len(names))
	for _, name := range names {
		c.out.Bulk(name)
		c.out.Bulk(all[name])
	}
}

// configSet changes all options or none.
func (c *client) configSet(pairs [][]byte) (bad string) {
	o := &c.f.options
	next := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		name, value := strings.ToLower(string(pairs[i])), string(pairs[i+1])
		within, ok := settable[name]
		least, most := within[0], within[1]
		if !ok {
			if _, known := c.f.config()[name]; known {
				return fmt.Sprintf("ERR CONFIG SET failed (possibly related to argument '%.64s') - lateral does not let clients change it", name)
			}
			return fmt.Sprintf("ERR Unknown option or number of arguments for CONFIG SET - '%.64s'", name)
		}
		if _, twice := next[name]; twice {
			return fmt.Sprintf("ERR CONFIG SET failed (possibly related to argument '%s') - duplicate parameter", name)
		}
		n, err := strconv.Atoi(value)
		if most > 0 && err != nil {
			return fmt.Sprintf("ERR CONFIG SET failed (possibly related to argument '%s') - argument couldn't be parsed into an integer", name)
		}
		if most > 0 && (n < least || n > most) {
			return fmt.Sprintf("ERR CONFIG SET failed (possibly related to argument '%s') - argument must be between %d and %d inclusive", name, least, most)
		}
		if name == "notify-keyspace-events" {
			if value, ok = parseNotify(value); !ok {
				return "ERR CONFIG SET failed (possibly related to argument 'notify-keyspace-events') - " + wrongNotify(string(pairs[i+1]))
			}
			if err := c.f.watchers.listen(); err != nil {
				return "ERR " + err.Error()
			}
		}
		next[name] = value
	}
	if n, err := strconv.Atoi(next["tracking-table-max-keys"]); err == nil {
		c.f.tracking.resize(n)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.set == nil {
		o.set = map[string]string{}
	}
	maps.Copy(o.set, next)
	if classes, ok := next["notify-keyspace-events"]; ok {
		o.classes.Store(&classes)
		if c.f.c.Notified != nil {
			c.f.c.Notified(showNotify(classes))
		}
	}
	return ""
}
