// SPDX-License-Identifier: Apache-2.0

package script

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"time"
)

// A Library is the compiled code of FUNCTION LOAD. Its top level registers functions, and sees
// neither keys nor chance nor the clock, so it has the same result whenever and wherever it runs.
//
// Each pooled state runs the top level once, and keeps the result as a libraryInstance. If a call
// changes the library's variables, the instance is dropped. Every call therefore starts with the
// variables as the top level left them, on any host and after any rollback.
type Library struct {
	proto  *prototype
	states sync.Pool
}

// CompileLibrary compiles the source of a library, without running it. It skips the first line,
// which is the header. The text of an error is a complete Redis error reply.
func CompileLibrary(source string) (*Library, error) {
	_, code, _ := strings.Cut(source, "\n")
	c := newCompiler(Sum([]byte(source)))
	proto, err := c.compile("\n" + code)
	if err != nil {
		return nil, failure("ERR Error compiling function: " + strings.Replace(c.unmask(err.Error()), chunkName, libraryChunkName, 1))
	}
	return &Library{proto: proto, states: sync.Pool{New: states.New}}, nil
}

// loadTime limits the first run of a library's top level, as in Redis.
const loadTime = 500 * time.Millisecond

// Register runs the library's top level, and returns the functions in the order of their
// registration. heap may be nil. The text of an error is a complete Redis error reply.
func (lib *Library) Register(heap Heap, log func(level int, text string)) ([]Declaration, error) {
	r := new(Run).Prepare(&Script{library: lib}, loadingHost{}, nil, nil)
	r.Heap = heap
	l := r.state
	defer l.release()
	l.meter.start(loadTime)
	const failed = "ERR Error registering functions: "
	switch thrown := l.instantiate(lib, log); {
	case l.meter.abortErr == ErrTime:
		return nil, failure(failed + "ERR FUNCTION LOAD timeout")
	case l.meter.abortErr != nil:
		return nil, l.meter.abortErr
	case thrown != nil:
		return nil, failure(failed + thrown.text())
	case len(l.instance.declarations) == 0:
		return nil, errors.New("ERR No functions registered")
	}
	return l.instance.declarations, nil
}

// loadingHost is the Host of a top level, which can reach none of the other methods.
type loadingHost struct{ Host }

func (loadingHost) Poll(time.Duration) int { return 0 }

// Function returns the function that Register has returned at the given index.
func (lib *Library) Function(index int, d *Declaration) *Script {
	return &Script{Sum: d.Name, Flags: d.ScriptFlags(), library: lib, index: index}
}

// A libraryInstance is the result of running a library's top level in one state.
type libraryInstance struct {
	declarations []Declaration
	callbacks    []value  // parallel to declarations
	tables       []*table // all tables that the callbacks can reach through their variables
	assigned     bool     // a call has assigned to a variable of the top level
}

func (in *libraryInstance) changed() bool {
	return in.assigned || slices.ContainsFunc(in.tables, func(t *table) bool { return t.changed })
}

// callFunction calls the function of the run, and leaves its results on the stack.
func (r *Run) callFunction() *luaError {
	l := r.state
	if l.instance == nil {
		// The top level has already written its log lines, when the library was loaded.
		if thrown := l.instantiate(r.s.library, func(int, string) {}); thrown != nil {
			return thrown
		}
	}
	if r.s.index >= len(l.instance.callbacks) {
		return &luaError{value: str("the library no longer registers this function; load it again")}
	}
	l.push(r.keys)
	l.push(r.argv)
	return l.protect(l.instance.callbacks[r.s.index], 0)
}

// instantiate runs the top level of a library, and sets l.instance if that succeeds.
func (l *state) instantiate(lib *Library, log func(level int, text string)) *luaError {
	r := &registration{instance: new(libraryInstance), log: log, names: map[string]bool{}}
	globals := l.globals
	l.globals = r.newGlobals()
	thrown := l.protect(l.newClosure(lib.proto), 0)
	l.globals, l.top, r.finished = globals, 0, true
	// The objects created so far outlive this run, so they must not be recycled.
	l.tables, l.functions, l.captured = recycler[table]{stopped: l.meter.heavy}, recycler[function]{stopped: l.meter.heavy}, recycler[upvalue]{stopped: l.meter.heavy}
	if thrown == nil {
		l.instance = r.instance
		l.instance.watchVariables()
	}
	return thrown
}

// watchVariables finds the variables and tables that the callbacks can reach, so that changed can
// report a write to any of them.
func (in *libraryInstance) watchVariables() {
	seen := map[*object]bool{}
	var pending []value
	visit := func(v value) {
		if (v.table() != nil || v.function() != nil) && !seen[v.ref] {
			seen[v.ref], pending = true, append(pending, v)
		}
	}
	for _, callback := range in.callbacks {
		visit(callback)
	}
	for i := 0; i < len(pending); i++ {
		t := pending[i].table()
		if t == nil {
			for _, u := range pending[i].function().upvalues {
				u.ofLibrary = true
				visit(u.closed)
			}
			continue
		}
		t.changed, in.tables = false, append(in.tables, t)
		for key, v := range t.all {
			visit(key)
			visit(v)
		}
		if t.meta != nil {
			visit(t.meta.value())
		}
	}
}
