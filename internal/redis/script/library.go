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
// Each pooled state runs the top level once, and keeps the result as a libraryInstance that no call
// changes. The functions that use changeable variables run in one further instance
// (library_variables.go).
type Library struct {
	proto     *prototype
	states    sync.Pool
	variables libraryVariables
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
	instance, err := lib.load(heap, log)
	if err != nil {
		return nil, err
	}
	return instance.declarations, nil
}

// HasVariables runs the library's top level, and reports whether calls may change its variables. It
// reports true if the top level fails.
func (lib *Library) HasVariables() bool {
	instance, err := lib.load(nil, discardLog)
	return err != nil || slices.Contains(instance.usesVariables, true)
}

func (lib *Library) load(heap Heap, log func(level int, text string)) (*libraryInstance, error) {
	r := new(Run).Prepare(&Script{library: lib}, loadingHost{}, nil, nil)
	r.Heap = heap
	l := r.state
	defer l.release()
	l.meter.start(loadTime)
	const failed = "ERR Error registering functions: "
	instance, thrown := l.instantiate(lib, log)
	switch {
	case l.meter.abortErr == ErrTime:
		return nil, failure(failed + "ERR FUNCTION LOAD timeout")
	case l.meter.abortErr != nil:
		return nil, l.meter.abortErr
	case thrown != nil:
		return nil, failure(failed + thrown.text())
	case len(instance.declarations) == 0:
		return nil, errors.New("ERR No functions registered")
	}
	l.instance = instance
	return instance, nil
}

// discardLog drops the log lines of a top level, which has written them when it was first loaded.
func discardLog(int, string) {}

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
	callbacks    []value // parallel to declarations
	// usesVariables says for each callback whether it can reach a variable that a call may change.
	usesVariables []bool
}

// callFunction calls the function of the run, and leaves its results on the stack.
func (r *Run) callFunction() (thrown *luaError) {
	l := r.state
	if l.instance == nil {
		if l.instance, thrown = l.instantiate(r.s.library, discardLog); thrown != nil {
			return thrown
		}
	}
	if r.s.index >= len(l.instance.callbacks) {
		return &luaError{value: str("the library no longer registers this function; load it again")}
	}
	callback := l.instance.callbacks[r.s.index]
	if l.instance.usesVariables[r.s.index] {
		if callback, thrown = r.callbackWithVariables(); thrown != nil {
			return thrown
		}
	}
	l.push(r.keys)
	l.push(r.argv)
	return l.protect(callback, 0)
}

// instantiate runs the top level of a library. The instance is nil if that fails.
func (l *state) instantiate(lib *Library, log func(level int, text string)) (*libraryInstance, *luaError) {
	r := &registration{instance: new(libraryInstance), log: log, names: map[string]bool{}}
	globals := l.globals
	l.globals = r.newGlobals()
	thrown := l.protect(l.newClosure(lib.proto), 0)
	l.globals, l.top, r.finished = globals, 0, true
	// The objects created so far outlive this run, so they must not be recycled.
	l.tables, l.functions, l.captured = recycler[table]{stopped: l.meter.heavy}, recycler[function]{stopped: l.meter.heavy}, recycler[upvalue]{stopped: l.meter.heavy}
	if thrown != nil {
		return nil, thrown
	}
	r.instance.usesVariables = reachVariables(r.instance.callbacks)
	return r.instance, nil
}
