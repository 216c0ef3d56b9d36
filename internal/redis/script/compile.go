// SPDX-License-Identifier: Apache-2.0

package script

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

// Compile compiles a script. The text of an error is a complete Redis error reply.
func Compile(text []byte) (*Script, error) {
	if len(text) > MaxText {
		return nil, fmt.Errorf("ERR a script may have at most %d KiB", MaxText>>10)
	}
	code, flags, err := parseShebang(string(text))
	if err != nil {
		return nil, err
	}
	s := &Script{Sum: Sum(text), Flags: flags}
	c := newCompiler(s.Sum)
	s.proto, err = c.compile(code)
	if err != nil {
		return nil, fmt.Errorf("ERR Error compiling script (new function): %s", c.unmask(err.Error()))
	}
	s.Bytes = 1024 + len(text) + c.bytes
	return s, nil
}

// compile parses and compiles a chunk.
func (c *compiler) compile(code string) (proto *prototype, err error) {
	defer func() {
		if r := recover(); r != nil { // raised by failCompile
			err = fmt.Errorf("%v", r)
		}
	}()
	code = c.mask(code)
	checkTokens(code)
	chunk, err := parse.Parse(strings.NewReader(code), chunkName)
	if err != nil {
		return nil, failure(formatParseError(err))
	}
	return c.prototype(0, &ast.ParList{HasVargs: true}, chunk), nil
}

// Flags holds the flags declared in a script's shebang line, such as "#!lua flags=no-writes".
type Flags struct {
	Declared bool // the script has a shebang line
	ReadOnly bool
	AllowOOM bool
}

// FlagsOf returns the flags of a script without compiling it.
func FlagsOf(text string) Flags {
	_, flags, _ := parseShebang(text) // Compile reports the error
	return flags
}

// parseShebang parses and removes the script's first line if that begins with "#!". Only the engine
// lua is accepted.
func parseShebang(text string) (code string, declared Flags, err error) {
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
			case "", "allow-stale", "no-cluster", "allow-cross-slot-keys": // these flags only concern Redis replicas and Redis Cluster
			default:
				if isFlags {
					return "", declared, fmt.Errorf("ERR Unexpected flag in script shebang: %s", flag)
				}
			}
		}
	}
	declared.Declared = true
	// Keep the line break, so that errors report the original line numbers.
	return "\n" + rest, declared, nil
}

var parseErrorPosition = regexp.MustCompile(`^user_script(?: line:(\d+)\([^)]*\) near '([^']*)':)?[: ]*`)

// formatParseError formats an error of the parser as Redis does, starting with the chunk name and
// line number.
func formatParseError(err error) string {
	text := strings.Join(strings.Fields(err.Error()), " ")
	m := parseErrorPosition.FindStringSubmatch(text)
	if m == nil {
		return chunkName + ": " + text
	}
	rest := text[len(m[0]):]
	if m[2] != "" {
		rest += " near '" + m[2] + "'"
	}
	return chunkName + ":" + m[1] + ": " + rest
}
