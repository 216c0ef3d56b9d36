// SPDX-License-Identifier: Apache-2.0

package script

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	lua "github.com/yuin/gopher-lua"
)

// At an error, gopher-lua closes the upvalues of all frames of a state, also of those that go on
// after pcall. So each protected call runs in a state of its own, which shares the globals.

// Limits of calls.
const (
	maxCalls     = 20_000  // nested calls, as in Redis
	maxProtected = 200     // nested protected calls, as in Redis
	maxRegistry  = 1 << 18 // values on the stack of a state
)

// states has Lua states with an empty stack and no globals.
var states = sync.Pool{New: func() any {
	return lua.NewState(lua.Options{
		SkipOpenLibs:        true,
		CallStackSize:       maxCalls,
		MinimizeStackMemory: true,
		RegistrySize:        256,
		RegistryGrowStep:    8192,
		RegistryMaxSize:     maxRegistry,
	})
}}

// state returns the run's state for a depth of protected calls. That of the chunk is at 0.
func (r *Run) state(depth int) *lua.LState {
	if depth == len(r.states) {
		l := states.Get().(*lua.LState)
		l.SetContext(&r.meter)
		r.states = append(r.states, l)
	}
	return r.states[depth]
}

// release gives up the states of a run. Slots above the top of a stack still refer to the run's
// values, so the states are reused only if those are small.
func (r *Run) release() {
	if r.meter.wasLight() {
		for _, l := range r.states {
			l.SetTop(0)
			l.RemoveContext()
			l.G.Global, l.Env = nil, nil
			states.Put(l)
		}
	}
	r.states = nil
}

// protect calls the function that is on a state's stack above baseFrame, with the values above
// it. It leaves the results on the stack, or returns the error's value.
func protect(l *lua.LState) (thrown lua.LValue) {
	err := l.PCall(l.GetTop()-1, lua.MultRet, nil)
	if err == nil {
		return nil
	}
	if api, ok := errors.AsType[*lua.ApiError](err); ok {
		return api.Object
	}
	return lua.LString(err.Error())
}

// baseFrame is the first function on the stack of each state. It turns a panic of the virtual
// machine into a Lua error, which closes the upvalues.
var baseFrame = native(func(l *lua.LState) int {
	l.Panic = throw
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *lua.ApiError:
			panic(r)
		default:
			text := strings.Replace(fmt.Sprint(r), "lua callstack", "stack", 1)
			l.Error(lua.LString(linePrefix(currentLine(l))+text), 0)
		}
	}()
	l.Call(l.GetTop()-1, lua.MultRet)
	return l.GetTop()
})

// throw raises the value at the top of the stack. An error that has a stack trace gets no other
// from PCall, which would spend time and memory on each frame and each tail call.
func throw(l *lua.LState) {
	if r := runOf(l); r.depth == 0 {
		r.errorLine = currentLine(l)
	}
	panic(&lua.ApiError{Type: lua.ApiErrorRun, Object: l.Get(-1), StackTrace: "none"})
}

// currentLine returns the line of the innermost Lua function, or 0.
func currentLine(l *lua.LState) int {
	for level := range 4 {
		if line, _ := lineAt(l, level); line > 0 {
			return line
		}
	}
	return 0
}

// lineAt returns the line of the function at a level of the stack, or 0 if it has none, and
// whether the function has replaced its caller by a tail call.
func lineAt(l *lua.LState, level int) (line int, tail bool) {
	frame, ok := l.GetStack(level)
	if !ok {
		return 0, false
	}
	if _, err := l.GetInfo("Sl", frame, lua.LNil); err != nil {
		return 0, false
	}
	return max(frame.CurrentLine, 0), frame.What == "tail"
}

func linePrefix(line int) string {
	if line == 0 {
		return ""
	}
	return fmt.Sprintf("%s:%d: ", chunkName, line)
}

// errorFunc is the function error.
var errorFunc = native(func(l *lua.LState) int {
	v, level := l.Get(1), optInt(l, 2, 1)
	if text, ok := textOf(v); ok && level > 0 {
		line, _ := lineAt(l, level)
		v = lua.LString(linePrefix(line) + text)
	}
	l.Error(v, 0)
	return 0
})

// callProtected calls the first value on the stack with the others. It replaces them by true and
// the results, or returns the error's value.
func callProtected(l *lua.LState) (thrown lua.LValue) {
	r := runOf(l)
	if r.depth == maxProtected {
		return lua.LString("C stack overflow")
	}
	callee := l.Get(1)
	inner := r.state(r.depth + 1)
	own := inner.G
	inner.G, inner.Env = l.G, l.Env
	inner.SetTop(0)
	inner.Push(baseFrame)
	l.XMoveTo(inner, l.GetTop())

	r.depth++
	thrown = protect(inner)
	r.depth--
	inner.G = own

	if thrown == nil {
		l.Push(lua.LTrue)
		inner.XMoveTo(l, inner.GetTop())
		return nil
	}
	// Without a Lua function on the stack, RaiseError leaves a blank in place of the position.
	f, isFunction := callee.(*lua.LFunction)
	if text, ok := thrown.(lua.LString); ok && (!isFunction || (f.IsG && f != errorFunc)) {
		return lua.LString(strings.TrimPrefix(string(text), " "))
	}
	return thrown
}

// pcall returns the text of a Redis error, which is a table, as Redis does.
func pcall(l *lua.LState) int {
	checkAny(l, 1)
	thrown := callProtected(l)
	if thrown == nil {
		return l.GetTop()
	}
	if t, ok := thrown.(*lua.LTable); ok {
		if text, ok := textOf(t.RawGetString("err")); ok {
			thrown = lua.LString(text)
		}
	}
	l.Push(lua.LFalse)
	l.Push(thrown)
	return 2
}

func xpcall(l *lua.LState) int {
	handler := checkAny(l, 2)
	l.SetTop(1)
	thrown := callProtected(l)
	if thrown == nil {
		return l.GetTop()
	}
	l.SetTop(0)
	l.Push(handler)
	l.Push(thrown)
	handled := lua.LValue(lua.LString("error in error handling"))
	if callProtected(l) == nil {
		handled = l.Get(2)
	}
	l.Push(lua.LFalse)
	l.Push(handled)
	return 2
}
