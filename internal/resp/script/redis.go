// SPDX-License-Identifier: Apache-2.0

package script

import (
	"bytes"
	"fmt"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"lateral/internal/resp/wire"
)

// redisConstants are those of the table redis.
var redisConstants = map[string]lua.LValue{
	"LOG_DEBUG":   lua.LNumber(0),
	"LOG_VERBOSE": lua.LNumber(1),
	"LOG_NOTICE":  lua.LNumber(2),
	"LOG_WARNING": lua.LNumber(3),

	"REPL_NONE":    lua.LNumber(0),
	"REPL_AOF":     lua.LNumber(1),
	"REPL_SLAVE":   lua.LNumber(2),
	"REPL_REPLICA": lua.LNumber(2),
	"REPL_ALL":     lua.LNumber(3),

	"REDIS_VERSION":     lua.LString(RedisVersion),
	"REDIS_VERSION_NUM": lua.LNumber(redisVersionNumber),
}

// The version of Redis that a node claims to be, and the same with a byte for each part.
const (
	RedisVersion       = "7.4.0"
	redisVersionNumber = 0x07_04_00
)

// redisFuncs are the functions of the table redis. set_repl does nothing, as scripts do not
// control replication here.
var redisFuncs = map[string]lua.LGFunction{
	"call":    func(l *lua.LState) int { return runOf(l).call(l, true) },
	"pcall":   func(l *lua.LState) int { return runOf(l).call(l, false) },
	"log":     func(l *lua.LState) int { return runOf(l).log(l) },
	"setresp": func(l *lua.LState) int { return runOf(l).setResp(l) },
	"error_reply": func(l *lua.LState) int {
		text := checkString(l, 1)
		if !strings.HasPrefix(text, "-") && !strings.Contains(text, " ") {
			text = "ERR " + text
		}
		return result(l, typed(l, "err", lua.LString(strings.TrimPrefix(text, "-"))))
	},
	"status_reply": func(l *lua.LState) int { return result(l, typed(l, "ok", lua.LString(checkString(l, 1)))) },
	"sha1hex": func(l *lua.LState) int {
		if l.GetTop() != 1 {
			raise(l, "ERR wrong number of arguments")
		}
		return result(l, lua.LString(Sum([]byte(checkString(l, 1)))))
	},
	"acl_check_cmd":      func(l *lua.LState) int { return runOf(l).checkCommand(l) },
	"replicate_commands": func(l *lua.LState) int { return result(l, lua.LTrue) },
	"set_repl":           func(l *lua.LState) int { return 0 },
	"breakpoint":         func(l *lua.LState) int { return result(l, lua.LFalse) },
	"debug":              func(l *lua.LState) int { return 0 },
}

func (r *Run) log(l *lua.LState) int {
	level := checkInt(l, 1)
	var words []string
	for i := 2; i <= l.GetTop(); i++ {
		words = append(words, describe(l.Get(i)))
	}
	r.host.Log(level, strings.Join(words, " "))
	return 0
}

func (r *Run) checkCommand(l *lua.LState) int {
	args := make([][]byte, max(l.GetTop(), 1))
	size := 0
	for i := range args {
		args[i] = []byte(checkString(l, i+1))
		size += len(args[i])
		if size > wire.MaxRequest {
			l.RaiseError("the arguments have more than %d MiB", wire.MaxRequest>>20)
		}
	}
	allowed, valid := r.host.Allows(args)
	if !valid {
		raise(l, "ERR Invalid command passed to redis.acl_check_cmd()")
	}
	return result(l, lua.LBool(allowed))
}

// raise ends the current function of the script with a Redis error.
func raise(l *lua.LState, text string) { l.Error(typed(l, "err", lua.LString(text)), 0) }

// call carries out a command. Its error ends the script, or is returned by pcall.
func (r *Run) call(l *lua.LState, fails bool) int {
	n := l.GetTop()
	if n == 0 {
		return refuseCall(l, fails, "ERR Please specify at least one argument for this redis lib call")
	}
	args := make([][]byte, n)
	size := 0
	for i := range args {
		switch v := l.Get(i + 1).(type) {
		case lua.LString:
			args[i] = []byte(v)
		case lua.LNumber:
			args[i] = []byte(format(float64(v), 17))
		default:
			return refuseCall(l, fails, "ERR Lua redis lib command arguments must be strings or integers")
		}
		if size += len(args[i]); size > maxArguments {
			l.RaiseError("the arguments have more than %d MiB", maxArguments>>20)
		}
	}
	v, err := r.ask(l, args)
	if err != nil {
		l.RaiseError("%v", err)
	}
	if t, ok := v.(*lua.LTable); ok && fails && t.RawGetString("err") != lua.LNil {
		l.Error(t, 0)
	}
	l.Push(v)
	return 1
}

// refuseCall raises an error for redis.call, and returns it for redis.pcall.
func refuseCall(l *lua.LState, fails bool, text string) int {
	if fails {
		raise(l, text)
	}
	return result(l, typed(l, "err", lua.LString(text)))
}

// ask lets the host carry out a command, unless the script is to end.
func (r *Run) ask(l *lua.LState, args [][]byte) (lua.LValue, error) {
	step(l)
	answer := r.host.Call(args)
	r.meter.total += len(answer)
	if r.meter.wanted.Load() != nil { // possibly set by the host
		if r.meter.look(); r.meter.why != nil {
			return nil, r.meter.why
		}
	}
	v, _, err := reply(l, answer, 0)
	return v, err
}

// maxDepth limits the nesting of replies and of what scripts return.
const maxDepth = 64

func invalidReply(b []byte) error { return fmt.Errorf("invalid reply: %.40q", b) }

// reply converts a reply to a Lua value, and returns the bytes after it.
func reply(l *lua.LState, b []byte, depth int) (v lua.LValue, rest []byte, err error) {
	end := bytes.Index(b, []byte("\r\n"))
	if end < 1 || depth > maxDepth {
		return nil, nil, invalidReply(b)
	}
	kind, text, rest := b[0], b[1:end], b[end+2:]
	switch kind {
	case '+':
		return typed(l, "ok", lua.LString(text)), rest, nil
	case '-':
		return typed(l, "err", lua.LString(text)), rest, nil
	}
	n, ok := wire.ParseInt(text)
	switch {
	case kind == '_':
		return lua.LNil, rest, nil
	case kind == ',':
		f, _ := numberOf(string(text))
		return typed(l, "double", f), rest, nil
	case !ok:
		return nil, nil, invalidReply(b)
	case kind == ':':
		return lua.LNumber(n), rest, nil
	case n < 0:
		return lua.LFalse, rest, nil
	case kind == '$':
		if int64(len(rest)) < n+2 {
			return nil, nil, invalidReply(b)
		}
		return lua.LString(rest[:n]), rest[n+2:], nil
	case kind == '%':
		return keyedReply(l, "map", n, rest, depth)
	case kind == '~':
		return keyedReply(l, "set", n, rest, depth)
	case kind != '*' || n > int64(len(rest)):
		return nil, nil, invalidReply(b)
	}
	t := l.CreateTable(int(min(n, 1024)), 0)
	for i := range int(n) {
		var one lua.LValue
		if one, rest, err = reply(l, rest, depth+1); err != nil {
			return nil, nil, err
		}
		t.RawSetInt(i+1, one)
	}
	return t, rest, nil
}

// write writes the return value of a script. It returns false if that is too deep or too long;
// left is how many bytes may still be written.
func (r *Run) write(w *wire.Writer, v lua.LValue, depth int, left *int) bool {
	from := len(w.B)
	defer func() { *left -= len(w.B) - from }()
	if depth > maxDepth || *left < 0 {
		return false
	}
	switch v := v.(type) {
	case lua.LNumber:
		w.Int(integer(v))
	case lua.LString:
		w.Bulk(string(v))
	case lua.LBool:
		switch {
		case r.three:
			w.Bool(bool(v))
		case bool(v):
			w.Int(1)
		default:
			w.Null()
		}
	case *lua.LTable:
		if s, ok := v.RawGetString("err").(lua.LString); ok {
			w.Error(strings.TrimPrefix(string(s), "-"))
			return true
		}
		if s, ok := v.RawGetString("ok").(lua.LString); ok {
			w.Simple(strings.NewReplacer("\r", " ", "\n", " ").Replace(string(s)))
			return true
		}
		if writeScalar(w, v) {
			return true
		}
		for _, item := range writeHeader(w, v) {
			more := *left - (len(w.B) - from)
			if !r.write(w, item, depth+1, &more) {
				return false
			}
		}
	default:
		w.Null()
	}
	return true
}

// maxArguments bounds the bytes of a command that a script calls: its longest string, and a key.
const maxArguments = MaxString + 1<<20
