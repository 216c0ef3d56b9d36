// SPDX-License-Identifier: Apache-2.0

package script

import "fmt"

// A site is a place in the source at which an operation can fail or call.
type site struct {
	line     int
	level    int // of the syntax around it, within its function
	operands []label
}

// A label names an operand in errors, as in "local 'job'". It is empty for one without a name.
type label struct{ kind, name string }

func (s *site) label(operand int) label {
	if s == nil || operand >= len(s.operands) {
		return label{}
	}
	return s.operands[operand]
}

// prefix is the beginning of an error's text. The site may be nil.
func (s *site) prefix() string {
	if s == nil {
		return ""
	}
	return fmt.Sprintf("%s:%d: ", chunkName, s.line)
}

// A luaError is raised by panic.
type luaError struct {
	value value
	line  int // of the innermost Lua function; 0 if unknown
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

// throw raises a value from a library function.
func (l *state) throw(v value) { panic(l.newError(nil, v)) }

// fail raises an error from a library function, with the position of its call.
func (l *state) fail(format string, args ...any) { l.failAt(l.caller(1), format, args...) }

func (l *state) failAt(at *site, format string, args ...any) {
	panic(l.newError(at, str(at.prefix()+fmt.Sprintf(format, args...))))
}

func (l *state) failOperand(at *site, operand int, action string, v value) {
	if named := at.label(operand); named.kind != "" {
		l.failAt(at, "attempt to %s %s '%s' (a %s value)", action, named.kind, named.name, v.kind())
	}
	l.failAt(at, "attempt to %s a %s value", action, v.kind())
}

// caller returns the position of the function so many levels above the running one. It is nil for a
// library function, and for one that a tail call has replaced.
func (l *state) caller(level int) *site {
	for i := len(l.frames) - 1; i >= 0 && level > 0; i-- {
		level -= 1 + l.frames[i].tailCalls
		if level == 0 {
			return l.frames[i].caller
		}
	}
	return nil
}

// protect is call, but returns an error and then leaves no results.
func (l *state) protect(callee value, from int) (failed *luaError) {
	outer, frames, nesting := l.activation, len(l.frames), l.nesting
	defer func() {
		switch r := recover().(type) {
		case nil:
			return
		case *luaError:
			failed = r
		default: // a fault in a library function or a command must not end the process
			failed = l.newError(nil, str(l.caller(1).prefix()+fmt.Sprint(r)))
		}
		l.closeUpvalues(from)
		l.activation, l.frames, l.nesting, l.top = outer, l.frames[:frames], nesting, from
	}()
	l.call(nil, callee, from)
	return nil
}

// raiseValue is the function error.
func raiseValue(l *state) int {
	v, level := l.arg(1), optInt(l, 2, 1)
	if text, ok := textOf(v); ok && level > 0 {
		l.account(len(text))
		v = str(l.caller(level).prefix() + text)
	}
	l.throw(v)
	return 0
}

// callProtected calls the first argument with the others. It replaces them by true and the results, or
// returns the error.
func callProtected(l *state) *luaError {
	if l.protected == maxProtected {
		return &luaError{value: str("C stack overflow")}
	}
	l.protected++
	failed := l.protect(l.arg(1), l.base+1)
	l.protected--
	if l.meter.abortErr != nil { // a script cannot catch its own end
		l.abort(l.meter.abortErr)
	}
	l.stack[l.base] = boolean(true)
	return failed
}

// pcall returns the text of a Redis error, which is a table, as Redis does.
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
