// SPDX-License-Identifier: Apache-2.0

package script

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"
)

// Compile compiles a script. The error is a Redis error.
func Compile(text []byte) (*Script, error) {
	setLimits()
	globalsOnce.Do(defineGlobals)
	if len(text) > MaxText {
		return nil, fmt.Errorf("ERR a script may have at most %d KiB", MaxText>>10)
	}
	code, flags, err := shebang(string(text))
	if err != nil {
		return nil, err
	}
	s := &Script{Sum: Sum(text), Flags: flags}
	w := newRewriter(s.Sum)
	s.proto, err = w.compile(code)
	if err != nil {
		return nil, fmt.Errorf("ERR Error compiling script (new function): %s", w.unmask(located(err)))
	}
	s.globals = neededGlobals(w.globals)
	s.Bytes = 1024 + len(text) + clip(s.proto) + 64*len(s.globals)
	return s, nil
}

// compile parses, rewrites and compiles a chunk.
func (w *rewriter) compile(code string) (proto *lua.FunctionProto, err error) {
	defer func() {
		if r := recover(); r != nil { // from refuse, or from gopher-lua at one of its limits
			err = fmt.Errorf("%v", r)
		}
	}()
	code = w.mask(code)
	checkTokens(code)
	chunk, err := parse.Parse(strings.NewReader(code), chunkName)
	if err != nil {
		return nil, err
	}
	proto, err = lua.Compile(w.body(chunk, nil), chunkName)
	if err != nil {
		return nil, err
	}
	proto.IsVarArg &^= lua.VarArgNeedsArg // a chunk has no table arg
	w.finish(proto)
	return proto, nil
}

// finish completes a compiled function and those within it.
func (w *rewriter) finish(p *lua.FunctionProto) {
	if len(p.DbgUpvalues) > maxUpvalues {
		refuse(p.LineDefined, "function has more than %d upvalues", maxUpvalues)
	}
	p.NumUsedRegisters++ // a tail call loses the last register, which may hold arg
	w.loadDeferred(p)
	for _, f := range p.FunctionPrototypes {
		w.finish(f)
	}
}

// clip releases memory that the compiler has allocated in excess, and returns about how many
// bytes remain.
func clip(p *lua.FunctionProto) int {
	p.Code = slices.Clone(p.Code)
	p.Constants = slices.Clone(p.Constants)
	p.FunctionPrototypes = slices.Clone(p.FunctionPrototypes)
	p.DbgSourcePositions = slices.Clone(p.DbgSourcePositions)
	p.DbgCalls = slices.Clone(p.DbgCalls)
	p.DbgLocals, p.DbgUpvalues = nil, nil // only the debug library reads them
	size := 1024 + 12*len(p.Code) + 24*len(p.DbgCalls)
	for _, c := range p.Constants {
		text, _ := c.(lua.LString)
		size += 64 + len(text)
	}
	for _, f := range p.FunctionPrototypes {
		size += clip(f)
	}
	return size
}

// Flags are those of a script's first line.
type Flags struct {
	Declared bool // there is such a line
	ReadOnly bool
	AllowOOM bool
}

// FlagsOf returns the flags of a script without compiling it.
func FlagsOf(text string) Flags {
	_, flags, _ := shebang(text) // Compile reports the error
	return flags
}

// shebang removes a first line that begins with #!lua, and reads its flags.
func shebang(text string) (code string, declared Flags, err error) {
	if !strings.HasPrefix(text, "#!") {
		return text, declared, nil
	}
	first, rest, ok := strings.Cut(text, "\n")
	if !ok {
		return "", declared, errors.New("ERR Invalid script shebang")
	}
	for i, word := range strings.Fields(first[2:]) {
		flags, isFlags := strings.CutPrefix(word, "flags=")
		switch {
		case i == 0 && !strings.EqualFold(word, "lua"):
			return "", declared, fmt.Errorf("ERR Unexpected engine in script shebang: #!%s", word)
		case i == 0:
		case !isFlags:
			return "", declared, fmt.Errorf("ERR Unknown lua shebang option: %s", word)
		}
		for flag := range strings.SplitSeq(flags, ",") {
			switch flag {
			case "no-writes":
				declared.ReadOnly = true
			case "allow-oom":
				declared.AllowOOM = true
			case "", "allow-stale", "no-cluster", "allow-cross-slot-keys": // they concern replicas and Redis Cluster
			default:
				if isFlags {
					return "", declared, fmt.Errorf("ERR Unexpected flag in script shebang: %s", flag)
				}
			}
		}
	}
	declared.Declared = true
	return "\n" + rest, declared, nil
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
