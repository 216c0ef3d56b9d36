// SPDX-License-Identifier: Apache-2.0

package script

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/borrow"
	"lateral/internal/redis/wire"
)

// redisConstants holds the constants of the redis library.
var redisConstants = map[string]value{
	"LOG_DEBUG":   number(0),
	"LOG_VERBOSE": number(1),
	"LOG_NOTICE":  number(2),
	"LOG_WARNING": number(3),

	"REPL_NONE":    number(0),
	"REPL_AOF":     number(1),
	"REPL_SLAVE":   number(2),
	"REPL_REPLICA": number(2),
	"REPL_ALL":     number(3),

	"REDIS_VERSION":     str(RedisVersion),
	"REDIS_VERSION_NUM": number(redisVersionNumber),
}

// The Redis version that Lateral reports, as a string and as a number with one byte per component.
const (
	RedisVersion       = "7.4.0"
	redisVersionNumber = 0x07_04_00
)

// redisFuncs holds the functions of the redis library. set_repl does nothing, because scripts do
// not control replication in Lateral.
var redisFuncs = map[string]nativeFunc{
	"call":    func(l *state) int { return l.run.call(l, true) },
	"pcall":   func(l *state) int { return l.run.call(l, false) },
	"log":     func(l *state) int { return l.run.log(l) },
	"setresp": func(l *state) int { return l.run.setResp(l) },
	"error_reply": func(l *state) int {
		text := checkString(l, 1)
		if !strings.HasPrefix(text, "-") && !strings.Contains(text, " ") {
			text = "ERR " + text
		}
		return result(l, taggedTable(l, "err", str(strings.TrimPrefix(text, "-"))))
	},
	"status_reply": func(l *state) int { return result(l, taggedTable(l, "ok", str(checkString(l, 1)))) },
	"sha1hex": func(l *state) int {
		if l.argCount() != 1 {
			raise(l, "ERR wrong number of arguments")
		}
		text, _ := textOf(l.arg(1)) // any other value, such as the false of a missing key, counts as empty
		return result(l, str(Sum(borrow.Bytes(text))))
	},
	"acl_check_cmd":      func(l *state) int { return l.run.checkCommand(l) },
	"replicate_commands": func(l *state) int { return result(l, boolean(true)) },
	"set_repl":           func(l *state) int { return 0 },
	"breakpoint":         func(l *state) int { return result(l, boolean(false)) },
	"debug":              func(l *state) int { return 0 },
}

// LogNotice is the lowest level of redis.log that Redis logs by default.
const LogNotice = 2

// maxLogged is the length at which redis.log truncates its message. Without it, a script could log
// the same long string many times in one call.
const maxLogged = 4 << 10

func (r *Run) log(l *state) int {
	r.host.Log(logArguments(l))
	return 0
}

// logArguments returns the level and the message of a call of redis.log.
func logArguments(l *state) (level int, text string) {
	level = checkInt(l, 1)
	var words []string
	for i, room := 2, maxLogged; i <= l.argCount() && room > 0; i++ {
		word := describe(l.arg(i))
		words = append(words, word[:min(len(word), room)])
		room -= len(word) + 1
	}
	return level, strings.Join(words, " ")
}

func (r *Run) checkCommand(l *state) int {
	args := make([][]byte, max(l.argCount(), 1))
	size := 0
	for i := range args {
		args[i] = borrow.Bytes(checkString(l, i+1))
		size += len(args[i])
		if size > wire.MaxRequest {
			l.fail("the arguments have more than %d MiB", wire.MaxRequest>>20)
		}
	}
	allowed, valid := r.host.Allows(args)
	if !valid {
		raise(l, "ERR Invalid command passed to redis.acl_check_cmd()")
	}
	return result(l, boolean(allowed))
}

// raise raises a Redis error, which is a table of the form {err=text}.
func raise(l *state, text string) { l.throw(taggedTable(l, "err", str(text))) }

// call implements redis.call if raiseErrors is set, and redis.pcall otherwise. redis.call raises a
// command's error, while redis.pcall returns the error as a table.
func (r *Run) call(l *state, raiseErrors bool) int {
	n := l.argCount()
	if n == 0 {
		return refuseCall(l, raiseErrors, "ERR Please specify at least one argument for this redis lib call")
	}
	// Convert the arguments to strings in place, and limit their total size.
	size := 0
	words := l.stack[l.base:l.top]
	for i, v := range words {
		if !v.isText() {
			return refuseCall(l, raiseErrors, "ERR Lua redis lib command arguments must be strings or integers")
		}
		if v.isNumber() {
			words[i] = l.commandWord(v.n)
		}
		size += len(words[i].s)
		if size > maxArguments {
			l.fail("the arguments have more than %d MiB", maxArguments>>20)
		}
	}
	v, err := r.callHost(l, words)
	if err != nil {
		l.fail("%v", err)
	}
	if t := v.table(); t != nil && raiseErrors && !t.field("err").isNil() {
		l.throw(v)
	}
	l.push(v)
	return 1
}

// refuseCall reports invalid arguments: it raises the error for redis.call, and returns the error
// as a table for redis.pcall.
func refuseCall(l *state, raiseErrors bool, text string) int {
	if raiseErrors {
		raise(l, text)
	}
	return result(l, taggedTable(l, "err", str(text)))
}

// callHost has the host run a command, and converts the reply to a Lua value. All words must be
// strings.
func (r *Run) callHost(l *state, words []value) (value, error) {
	args := slices.Grow(l.command, len(words))
	for _, word := range words {
		if word.s == "" {
			args = append(args, []byte{}) // not nil, which commands treat as a missing argument
		} else {
			args = append(args, borrow.Bytes(word.s))
		}
	}
	answer := r.host.Call(args)
	l.command = emptied(args, keptStack)
	l.checkCancelled() // the host may have cancelled the run during the call
	l.account(len(answer))
	v, _, err := parseReply(l, answer, 0)
	return v, err
}

// maxDepth limits the nesting depth of command replies, and of a script's result.
const maxDepth = 64

func invalidReply(b []byte) error { return fmt.Errorf("invalid reply: %.40q", b) }

// parseReply converts the RESP reply at the start of b to a Lua value, and returns the remaining
// bytes.
func parseReply(l *state, b []byte, depth int) (v value, rest []byte, err error) {
	h, rest, ok := wire.CutHeader(b)
	kind, n := h.Type, h.Length
	switch {
	case !ok || depth > maxDepth:
		return value{}, nil, invalidReply(b)
	case kind == '+':
		return taggedTable(l, "ok", l.newString(h.Text)), rest, nil
	case kind == '-':
		return taggedTable(l, "err", l.newString(h.Text)), rest, nil
	case kind == '_':
		return value{}, rest, nil
	case kind == ',':
		f, _ := numberOf(string(h.Text))
		return taggedTable(l, "double", number(f)), rest, nil
	case kind == ':':
		if n, ok = wire.ParseInt(h.Text); !ok {
			return value{}, nil, invalidReply(b)
		}
		return number(n), rest, nil
	// As in Redis, a RESP2 null becomes false.
	case n < 0:
		return boolean(false), rest, nil
	case kind == '$':
		if int64(len(rest))-2 < n {
			return value{}, nil, invalidReply(b)
		}
		l.checkAlloc(int(n))
		return l.newString(rest[:n]), rest[n+2:], nil
	case kind == '%':
		return keyedReply(l, "map", n, rest, depth)
	case kind == '~':
		return keyedReply(l, "set", n, rest, depth)
	case n > int64(len(rest)):
		return value{}, nil, invalidReply(b)
	}
	// The only type left is an array.
	t := l.newTable(int(n), 0)
	for range n {
		var one value
		if one, rest, err = parseReply(l, rest, depth+1); err != nil {
			return value{}, nil, err
		}
		t.array.add(one)
		l.account(slotSize + len(one.s))
	}
	return t.value(), rest, nil
}

// writeResult writes a script's return value as the reply. It runs as a library function so that
// the meter can abort it: a result that is small in memory may refer to the same table very many
// times.
var writeResult = native(func(l *state) int {
	r := l.run
	r.write(l.arg(1), 0, len(r.out.B))
	return 0
})

// checkResult aborts the run if the reply is too large. bytes is the size written so far, and next
// is the string about to be written.
func (r *Run) checkResult(bytes int, next string) {
	if bytes > MaxString {
		r.state.abort(errResult)
	}
	err := cmp.Or(r.out.Allows(bytes), r.out.AllowsValue(bytes+len(next)))
	if err != nil && r.out.Admit != nil {
		r.state.abort(err)
	}
	if err != nil {
		r.state.abort(errResult)
	}
}

// write writes v as a RESP reply. It aborts the run if v is nested too deeply, or if the reply
// becomes too large. from is the offset in the output at which the reply starts.
func (r *Run) write(v value, depth, from int) {
	w := r.out
	if depth > maxDepth {
		r.state.abort(errResult)
	}
	r.checkResult(len(w.B)-from, v.s)
	switch kind := v.kind(); {
	case kind == numberKind:
		w.Int(truncateToInt64(v.n))
	case kind == stringKind:
		w.Bulk(v.s)
	case kind == booleanKind && r.resp3:
		w.Bool(v.isTrue())
	case kind == booleanKind && v.isTrue():
		w.Int(1)
	case kind == tableKind:
		scalar := writeScalar(w, v.table())
		if !scalar {
			r.writeAggregate(v.table(), depth+1, from)
		}
	default:
		w.Null()
	}
}

// maxArguments limits the total bytes of a command that a script calls. It leaves space for the
// longest possible string plus a key.
const maxArguments = MaxString + 1<<20
