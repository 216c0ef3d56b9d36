// SPDX-License-Identifier: Apache-2.0

package script

import (
	"bytes"
	"fmt"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"lateral/internal/resp/wire"
)

// constants are those of the table redis.
var constants = map[string]int{"LOG_DEBUG": 0, "LOG_VERBOSE": 1, "LOG_NOTICE": 2, "LOG_WARNING": 3, "REPL_NONE": 0, "REPL_AOF": 1, "REPL_SLAVE": 2, "REPL_REPLICA": 2, "REPL_ALL": 3}

// apis are the functions of the table redis that need no host. set_repl does nothing, as
// scripts do not control replication here.
var apis = map[string]lua.LGFunction{
	"error_reply": func(l *lua.LState) int {
		text := l.CheckString(1)
		if !strings.HasPrefix(text, "-") && !strings.Contains(text, " ") {
			text = "ERR " + text
		}
		return table(l, "err", strings.TrimPrefix(text, "-"))
	},
	"status_reply": func(l *lua.LState) int { return table(l, "ok", l.CheckString(1)) },
	"sha1hex": func(l *lua.LState) int {
		if l.GetTop() != 1 {
			raise(l, "ERR wrong number of arguments")
		}
		l.Push(lua.LString(Sum([]byte(l.CheckString(1)))))
		return 1
	},
	"replicate_commands": func(l *lua.LState) int { l.Push(lua.LTrue); return 1 },
	"set_repl":           func(l *lua.LState) int { return 0 },
	"breakpoint":         func(l *lua.LState) int { l.Push(lua.LFalse); return 1 },
	"debug":              func(l *lua.LState) int { return 0 },
}

// redis makes the table of that name. Functions that need the host are made when they are
// first used.
func (r *Run) redis() *lua.LTable {
	l := r.l
	t, meta := l.CreateTable(0, 4), l.CreateTable(0, 1)
	t.RawSetString("call", l.NewFunction(func(l *lua.LState) int { return r.call(l, true) }))
	t.RawSetString("pcall", l.NewFunction(func(l *lua.LState) int { return r.call(l, false) }))
	meta.RawSetString("__index", l.NewFunction(func(l *lua.LState) int {
		name := l.Get(2).String()
		if n, ok := constants[name]; ok {
			l.Push(lua.LNumber(n))
		} else if f := apis[name]; f != nil {
			l.Push(l.NewFunction(f))
		} else if name == "setresp" {
			l.Push(l.NewFunction(r.setResp))
		} else if name == "log" {
			l.Push(l.NewFunction(r.log))
		} else {
			l.Push(lua.LNil)
		}
		return 1
	}))
	l.SetMetatable(t, meta)
	return t
}

func (r *Run) log(l *lua.LState) int {
	level := l.CheckInt(1)
	var words []string
	for i := 2; i <= l.GetTop(); i++ {
		words = append(words, l.Get(i).String())
	}
	r.host.Log(level, strings.Join(words, " "))
	return 0
}

func table(l *lua.LState, name, text string) int {
	t := l.NewTable()
	t.RawSetString(name, lua.LString(text))
	l.Push(t)
	return 1
}

// locate adds the current line of the script to an error.
func locate(l *lua.LState, t *lua.LTable) {
	if d, ok := l.GetStack(1); ok && t.RawGetString("line") == lua.LNil {
		if _, err := l.GetInfo("l", d, lua.LNil); err == nil {
			t.RawSetString("line", lua.LNumber(d.CurrentLine))
		}
	}
}

// raise ends the current function of the script with a Redis error.
func raise(l *lua.LState, text string) {
	t := l.NewTable()
	t.RawSetString("err", lua.LString(text))
	locate(l, t)
	l.Error(t, 1)
}

// call carries out a command. Its error ends the script, or is returned by pcall.
func (r *Run) call(l *lua.LState, fails bool) int {
	n := l.GetTop()
	if n == 0 {
		raise(l, "ERR Please specify at least one argument for this redis lib call")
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
			raise(l, "ERR Lua redis lib command arguments must be strings or integers")
		}
		if size += len(args[i]); size > wire.MaxRequest {
			l.RaiseError("the arguments have more than %d MiB", wire.MaxRequest>>20)
		}
	}
	v, err := r.ask(l, args)
	if err != nil {
		l.RaiseError("%v", err)
	}
	if t, ok := v.(*lua.LTable); ok && fails && t.RawGetString("err") != lua.LNil {
		locate(l, t)
		l.Error(t, 1)
	}
	l.Push(v)
	return 1
}

// ask lets the host carry out a command, unless the script is to end.
func (r *Run) ask(l *lua.LState, args [][]byte) (lua.LValue, error) {
	step(l)
	answer := r.host.Call(args)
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

// reply converts a reply to a Lua value, and returns the bytes after it.
func reply(l *lua.LState, b []byte, depth int) (v lua.LValue, rest []byte, err error) {
	bad := fmt.Errorf("invalid reply: %.40q", b)
	end := bytes.Index(b, []byte("\r\n"))
	if end < 1 || depth > maxDepth {
		return nil, nil, bad
	}
	kind, text, rest := b[0], b[1:end], b[end+2:]
	if kind == '+' || kind == '-' {
		t := l.CreateTable(0, 1)
		t.RawSetString(map[byte]string{'+': "ok", '-': "err"}[kind], lua.LString(text))
		return t, rest, nil
	}
	n, ok := wire.ParseInt(text)
	switch {
	case kind == '_':
		return lua.LNil, rest, nil
	case kind == ',':
		f, _ := numberOf(string(text))
		return typed(l, "double", f), rest, nil
	case !ok:
		return nil, nil, bad
	case kind == ':':
		return lua.LNumber(n), rest, nil
	case n < 0:
		return lua.LFalse, rest, nil
	case kind == '$':
		if int64(len(rest)) < n+2 {
			return nil, nil, bad
		}
		return lua.LString(rest[:n]), rest[n+2:], nil
	case kind == '%':
		return keyedReply(l, "map", n, rest, depth)
	case kind == '~':
		return keyedReply(l, "set", n, rest, depth)
	case kind != '*' || n > int64(len(rest)):
		return nil, nil, bad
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
		w.Int(int64(v))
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
