// SPDX-License-Identifier: Apache-2.0

package script

import (
	"cmp"
	"context"
	"crypto/sha1" // the Redis protocol identifies scripts by it; it protects nothing
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"

	"lateral/internal/resp/wire"
)

// Limits of a script.
const (
	MaxText   = 1 << 20  // bytes of a script
	MaxString = 64 << 20 // bytes of a string that a script makes

	maxCalls    = 200     // nested calls, as LUAI_MAXCCALLS
	maxRegistry = 1 << 18 // values on the stack, for unpack and arguments
)

// chunkName is how Redis names a script in errors.
const chunkName = "user_script"

// setLimits limits the memory that t[n] = v takes: gopher-lua allocates an array of n values.
// Entries above the limit are in a map.
var setLimits = sync.OnceFunc(func() { lua.MaxArrayIndex = 1 << 22 })

// slotSize is the size in bytes of one slot in a table's array part.
const slotSize = 16

// A Script is a compiled script.
type Script struct {
	Sum      string // its name for EVALSHA
	Text     []byte // set by callers that pass the script on
	Bytes    int    // estimated memory
	ReadOnly bool   // declared by the script
	proto    *lua.FunctionProto
	names    map[string]bool // the identifiers in its text
}

// Sum is the name of a script for EVALSHA.
func Sum(text []byte) string {
	h := sha1.Sum(text)
	return hex.EncodeToString(h[:])
}

// Compile compiles a script. The error is a Redis error.
func Compile(text []byte) (s *Script, err error) {
	defer func() {
		if r := recover(); r != nil { // the parser panics at some of its limits
			err = fmt.Errorf("ERR Error compiling script (new function): %v", r)
		}
	}()
	setLimits()
	if len(text) > MaxText {
		return nil, fmt.Errorf("ERR a script may have at most %d KiB", MaxText>>10)
	}
	code, readonly, err := shebang(string(text))
	if err != nil {
		return nil, err
	}
	chunk, err := parse.Parse(strings.NewReader(code), chunkName)
	var names map[string]bool
	if err == nil {
		names, err = guard(chunk)
	}
	var proto *lua.FunctionProto
	if err == nil {
		proto, err = lua.Compile(chunk, chunkName)
	}
	if err != nil {
		return nil, fmt.Errorf("ERR Error compiling script (new function): %s", located(err))
	}
	s = &Script{Sum: Sum(text), Bytes: 1024 + len(text) + clip(proto), ReadOnly: readonly, proto: proto, names: names}
	for name := range names {
		s.Bytes += len(name) + 64
	}
	return s, nil
}

// shebang removes a first line that begins with #!lua, and reads its flags.
func shebang(text string) (code string, readonly bool, err error) {
	if !strings.HasPrefix(text, "#!") {
		return text, false, nil
	}
	first, rest, ok := strings.Cut(text, "\n")
	if !ok {
		return "", false, errors.New("ERR Invalid script shebang")
	}
	for i, word := range strings.Fields(first[2:]) {
		flags, isFlags := strings.CutPrefix(word, "flags=")
		switch {
		case i == 0 && !strings.EqualFold(word, "lua"):
			return "", false, fmt.Errorf("ERR Unexpected engine in script shebang: #!%s", word)
		case i == 0:
		case !isFlags:
			return "", false, fmt.Errorf("ERR Unknown lua shebang option: %s", word)
		}
		for flag := range strings.SplitSeq(flags, ",") {
			switch flag {
			case "no-writes":
				readonly = true
			case "", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys": // they have no effect here
			default:
				if isFlags {
					return "", false, fmt.Errorf("ERR Unexpected flag in script shebang: %s", flag)
				}
			}
		}
	}
	return "\n" + rest, readonly, nil
}

// clip releases memory that the compiler has allocated in excess, and returns about how many
// bytes remain.
func clip(p *lua.FunctionProto) int {
	p.Code, p.DbgSourcePositions = slices.Clone(p.Code), slices.Clone(p.DbgSourcePositions)
	p.Constants, p.FunctionPrototypes = slices.Clone(p.Constants), slices.Clone(p.FunctionPrototypes)
	p.DbgLocals, p.DbgCalls, p.DbgUpvalues = slices.Clone(p.DbgLocals), slices.Clone(p.DbgCalls), slices.Clone(p.DbgUpvalues)
	size := 1024 + 12*len(p.Code)
	for _, c := range p.Constants {
		size += 64 + len(lua.LVAsString(c))
	}
	for _, f := range p.FunctionPrototypes {
		size += clip(f)
	}
	return size
}

var place = regexp.MustCompile(`^(?:compile error near line\((\d+)\) )?user_script(?: line:(\d+)\([^)]*\) near '([^']*)':)?[: ]*`)

// located formats an error of the parser or the compiler, beginning with the line number as
// Redis does.
func located(err error) string {
	text := strings.Join(strings.Fields(err.Error()), " ")
	m := place.FindStringSubmatch(text)
	if m == nil {
		return chunkName + ": " + text
	}
	rest := text[len(m[0]):]
	if m[3] != "" {
		rest += " near '" + m[3] + "'"
	}
	return chunkName + ":" + cmp.Or(m[1], m[2]) + ": " + rest
}

// A Host carries out the commands of a script, in the goroutine that runs it.
type Host interface {
	// Call carries out a command and returns its answer (see Run.RESP3), which is valid
	// until the next call.
	Call(args [][]byte) []byte
	Log(level int, text string)
	// Slow is called once if the script turns out to be slow.
	Slow()
}

// A Run is one execution of a script. Prepare does all that can be done in advance, so that
// only Do has to be atomic with other commands.
type Run struct {
	s     *Script
	l     *lua.LState
	host  Host
	meter *meter
	three bool // see RESP3
}

// Prepare makes a state for one run of a script.
func (s *Script) Prepare(ctx context.Context, host Host, keys, argv [][]byte) *Run {
	r := &Run{s: s, host: host, meter: newMeter(ctx)}
	r.l = lua.NewState(lua.Options{SkipOpenLibs: true, CallStackSize: maxCalls, RegistrySize: 256, RegistryMaxSize: maxRegistry, RegistryGrowStep: 1024, MinimizeStackMemory: true})
	r.open()
	r.l.SetGlobal("KEYS", stringsOf(r.l, keys))
	r.l.SetGlobal("ARGV", stringsOf(r.l, argv))
	r.seal()
	return r
}

func stringsOf(l *lua.LState, all [][]byte) *lua.LTable {
	t := l.CreateTable(len(all), 0)
	for _, b := range all {
		t.Append(lua.LString(b))
	}
	return t
}

// Cancel ends the script soon, with an error of this package. It may be called concurrently.
func (r *Run) Cancel(why error) { r.meter.wanted.Store(&why) }

// Do runs the script for most time at most, and writes what it returns.
func (r *Run) Do(w *wire.Writer, most time.Duration) {
	r.meter.start(most, r.host.Slow)
	r.l.SetContext(r.meter)
	err := r.l.CallByParam(lua.P{Fn: r.l.NewFunctionFromProto(r.s.proto), NRet: 1, Protect: true})
	switch {
	case r.meter.why != nil:
		w.Error(fmt.Sprintf("ERR Error running script (call to f_%s): %v", r.s.Sum, r.meter.why))
	case err != nil:
		w.Error(r.failed(err))
	default:
		v := r.l.Get(-1)
		from := len(w.B)
		if left := MaxString; !r.write(w, v, 0, &left) {
			w.B = w.B[:from]
			w.Error("ERR the script returned too much, or a table within itself")
		}
	}
}

// failed returns the reply for a script that ended with an error.
func (r *Run) failed(err error) string {
	var api *lua.ApiError
	if !errors.As(err, &api) {
		return "ERR " + err.Error()
	}
	text, line := "", ""
	switch v := api.Object.(type) {
	case *lua.LTable: // of redis.call, or error{err=…}
		text = lua.LVAsString(v.RawGetString("err"))
		if n, ok := v.RawGetString("line").(lua.LNumber); ok {
			line = fmt.Sprintf(", on @%s:%d.", chunkName, int(n))
		}
	default:
		text = "ERR " + v.String()
		if rest, ok := strings.CutPrefix(v.String(), chunkName+":"); ok {
			if n, _, ok := strings.Cut(rest, ":"); ok {
				line = ", on @" + chunkName + ":" + n + "."
			}
		}
	}
	if text == "" {
		text = "ERR unknown error"
	}
	return text + " script: " + r.s.Sum + line
}
