// SPDX-License-Identifier: Apache-2.0

package script

import "fmt"

// A site is a position in the source at which an operation can fail or make a call.
type site struct {
	line     int
	level    int // the depth of the enclosing blocks and expressions within the function
	operands []label
}

// A label describes an operand in error messages, as in "local 'job'". It is empty if the operand
// has no name.
type label struct{ kind, name string }

func (s *site) label(operand int) label {
	if s == nil || operand >= len(s.operands) {
		return label{}
	}
	return s.operands[operand]
}

// prefix returns the position that starts an error message, such as "user_script:3: ". It returns
// "" for a nil site.
func (s *site) prefix(l *state) string {
	if s == nil {
		return ""
	}
	return fmt.Sprintf("%s:%d: ", l.run.s.chunkName(), s.line)
}

// A luaError is a Lua error in flight. It is raised with panic, and recovered by protect.
type luaError struct {
	value value
	line  int // the line in the innermost Lua function; 0 if unknown
}

func (l *state) newError(at *site, v value) *luaError {
	for i := len(l.frames) - 1; at == nil && i >= 0; i-- {
		at = l.frames[i].caller
	}
	if at == nil {
		return &luaError{value: v}
	}
	return &luaError{v, at.line}
}

// throw raises v as a Lua error from a library function.
func (l *state) throw(v value) { panic(l.newError(nil, v)) }

// fail raises a formatted error from a library function, prefixed with the position of the
// function's call.
func (l *state) fail(format string, args ...any) { l.failAt(l.caller(1), format, args...) }

func (l *state) failAt(at *site, format string, args ...any) {
	panic(l.newError(at, str(at.prefix(l)+fmt.Sprintf(format, args...))))
}

func (l *state) failOperand(at *site, operand int, action string, v value) {
	if named := at.label(operand); named.kind != "" {
		l.failAt(at, "attempt to %s %s '%s' (a %s value)", action, named.kind, named.name, v.kind())
	}
	l.failAt(at, "attempt to %s a %s value", action, v.kind())
}

// caller returns the current position in the function that is level calls above the running
// function. It returns nil if that function is a library function, or was replaced by a tail call.
func (l *state) caller(level int) *site {
	for i := len(l.frames) - 1; i >= 0 && level > 0; i-- {
		level -= 1 + l.frames[i].tailCalls
		if level == 0 {
			return l.frames[i].caller
		}
	}
	return nil
}

// protect calls callee with l.stack[from:l.top] as its arguments, and recovers any error. After an
// error it restores the call state, and leaves no results on the stack.
func (l *state) protect(callee value, from int) (failed *luaError) {
	outer, frames, nesting := l.activation, len(l.frames), l.nesting
	defer func() {
		switch r := recover().(type) {
		case nil:
			return
		case *luaError:
			failed = r
		// A Go panic in a library function or a command must not crash the process.
		default:
			failed = l.newError(nil, str(l.caller(1).prefix(l)+fmt.Sprint(r)))
		}
		l.closeUpvalues(from)
		l.activation, l.frames, l.nesting, l.top = outer, l.frames[:frames], nesting, from
	}()
	l.call(nil, callee, from)
	return nil
}

// raiseValue implements Lua's error function.
func raiseValue(l *state) int {
	v, level := l.arg(1), optInt(l, 2, 1)
	if text, ok := textOf(v); ok && level > 0 {
		l.account(len(text))
		v = str(l.caller(level).prefix(l) + text)
	}
	l.throw(v)
	return 0
}

// callProtected calls the first argument with the remaining arguments. On success, it replaces all
// arguments with true and the results. Otherwise it returns the error.
func callProtected(l *state) *luaError {
	if l.protected == maxProtected {
		return &luaError{value: str("C stack overflow")}
	}
	l.protected++
	failed := l.protect(l.arg(1), l.base+1)
	l.protected--
	if l.meter.abortErr != nil { // a script must not be able to catch its own abort
		l.abort(l.meter.abortErr)
	}
	l.stack[l.base] = boolean(true)
	return failed
}

// pcall implements Lua's pcall. As in Redis, an error table of the form {err=…} is returned as its
// text.
func pcall(l *state) int {
	checkAny(l, 1)
	failed := callProtected(l)
	if failed == nil {
		return l.argCount()
	}
	thrown := failed.value
	if t := thrown.table(); t != nil {
		if text, ok := textOf(t.field("err")); ok {
			thrown = str(text)
		}
	}
	l.push(boolean(false))
	l.push(thrown)
	return 2
}

func xpcall(l *state) int {
	handler := checkAny(l, 2)
	l.setTop(l.base + 1)
	failed := callProtected(l)
	if failed == nil {
		return l.argCount()
	}
	l.setTop(l.base)
	l.push(handler)
	l.push(failed.value)
	failed = callProtected(l)
	handled := l.arg(2)
	if failed != nil {
		handled = str("error in error handling")
	}
	l.push(boolean(false))
	l.push(handled)
	return 2
}
