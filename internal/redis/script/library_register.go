// SPDX-License-Identifier: Apache-2.0

package script

import (
	"slices"
	"strings"
)

// A Declaration holds the arguments of redis.register_function, except for the callback.
type Declaration struct {
	Name           string
	Description    string
	HasDescription bool
	Flags          []string // in the order of functionFlags
}

// functionFlags lists the flags of a function. The last three concern only Redis replicas and Redis
// Cluster.
var functionFlags = []string{"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}

// ScriptFlags returns the flags of the equivalent script.
func (d *Declaration) ScriptFlags() Flags {
	return Flags{Declared: true, ReadOnly: slices.Contains(d.Flags, "no-writes"), AllowOOM: slices.Contains(d.Flags, "allow-oom")}
}

// BadName is Redis's reply to an invalid name of a library, and also of a function.
const BadName = "ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long"

// IsName reports whether text is valid as the name of a library or function.
func IsName(text string) bool {
	return text != "" && strings.Trim(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_") == ""
}

// A registration collects the functions that the top level of a library registers.
type registration struct {
	instance *libraryInstance
	log      func(level int, text string)
	names    map[string]bool // in lower case
	bytes    int             // the total length of the names and descriptions
	finished bool
}

// newGlobals returns the globals of the top level. As in Redis, they hold only a reduced redis
// library.
func (r *registration) newGlobals() *table {
	api := library(map[string]nativeFunc{"register_function": r.register, "log": r.writeLog}, redisConstants)
	api = readOnly(api.table()).value()
	return readOnly(library(nil, map[string]value{"redis": api, "server": api}).table())
}

// readOnly returns a view of t that raises an error for any assignment, and for a missing field.
func readOnly(t *table) *table {
	t.meta = library(map[string]nativeFunc{"__index": readUnknownGlobal}, nil).table()
	view := new(table).init(0, 0)
	view.meta = library(map[string]nativeFunc{"__newindex": writeUnknownGlobal}, map[string]value{"__index": t.value()}).table()
	return view
}

func (r *registration) writeLog(l *state) int {
	if r.finished { // A function has kept a reference to redis.log.
		return l.run.log(l)
	}
	r.log(logArguments(l))
	return 0
}

// register implements redis.register_function.
func (r *registration) register(l *state) int {
	var d Declaration
	var callback value
	switch {
	case r.finished:
		raise(l, "ERR redis.register_function can only be called on FUNCTION LOAD command")
	case l.argCount() == 1:
		d, callback = namedArguments(l)
	case l.argCount() == 2:
		d.Name = requireText(l, l.arg(1), "first argument")
		callback = requireFunction(l, l.arg(2), "second argument")
	default:
		raise(l, "ERR wrong number of arguments to redis.register_function")
	}
	r.bytes += len(d.Name) + len(d.Description)
	switch {
	case r.bytes > MaxText:
		l.fail("the names and descriptions of a library's functions are limited to %d KiB", MaxText>>10)
	case !IsName(d.Name):
		raise(l, BadName)
	case r.names[strings.ToLower(d.Name)]:
		raise(l, "ERR Function already exists in the library")
	}
	r.names[strings.ToLower(d.Name)] = true
	r.instance.declarations, r.instance.callbacks = append(r.instance.declarations, d), append(r.instance.callbacks, callback)
	return 0
}

// namedArguments reads the table form of redis.register_function.
func namedArguments(l *state) (d Declaration, callback value) {
	arguments, hasName := l.arg(1).table(), false
	if arguments == nil {
		raise(l, "ERR calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).")
	}
	for key, v := range arguments.all {
		switch strings.ToLower(key.s) {
		case "function_name":
			d.Name, hasName = requireText(l, v, "function_name argument given"), true
		case "description":
			d.Description, d.HasDescription = requireText(l, v, "description argument given"), true
		case "callback":
			callback = requireFunction(l, v, "callback argument given")
		case "flags":
			d.Flags = requireFlags(l, v.table())
		default:
			raise(l, "ERR unknown argument given to redis.register_function")
		}
	}
	if !hasName {
		raise(l, "ERR redis.register_function must get a function name argument")
	}
	if callback.isNil() {
		raise(l, "ERR redis.register_function must get a callback argument")
	}
	return d, callback
}

func requireText(l *state, v value, argument string) string {
	text, ok := textOf(v)
	if !ok {
		raise(l, "ERR "+argument+" to redis.register_function must be a string")
	}
	return text
}

func requireFunction(l *state, v value, argument string) value {
	if v.function() == nil {
		raise(l, "ERR "+argument+" to redis.register_function must be a function")
	}
	return v
}

func requireFlags(l *state, list *table) []string {
	if list == nil {
		raise(l, "ERR flags argument to redis.register_function must be a table representing function flags")
	}
	given := map[string]bool{}
	for i := 1; !list.item(i).isNil(); i++ {
		l.step()
		flag := strings.ToLower(list.item(i).s)
		if !slices.Contains(functionFlags, flag) {
			raise(l, "ERR unknown flag given")
		}
		given[flag] = true
	}
	return slices.DeleteFunc(slices.Clone(functionFlags), func(flag string) bool { return !given[flag] })
}
