// SPDX-License-Identifier: Apache-2.0

package script

import (
	"fmt"
	"strings"

	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

// Limits of the source text. Parsing and compiling cannot be interrupted, and these bound their cost.
const (
	maxTokens    = 250_000
	maxLevels    = 1000 // nested blocks and expressions
	maxFunctions = 2000
	maxUpvalues  = 255 // of one function
	maxLocals    = 200 // in scope in one function, as in Redis

	// uncheckedText is the size in bytes up to which a text is too short to be costly to parse.
	uncheckedText = 4096
)

// Estimates of the memory of compiled code.
const (
	nodeBytes    = 64
	upvalueBytes = 32
)

// failCompile ends the compilation with an error.
func failCompile(line int, format string, args ...any) {
	panic(failure(fmt.Sprintf("%s:%d: %s", chunkName, line, fmt.Sprintf(format, args...))))
}

// checkTokens refuses a text that has too many tokens, or is nested too deeply: the parser's
// stack takes 300 bytes for each open construct.
func checkTokens(code string) {
	if len(code) <= uncheckedText {
		return
	}
	scanner := parse.NewScanner(strings.NewReader(code), chunkName)
	var lexer parse.Lexer
	var open nesting
	for n := 0; ; n++ {
		token, err := scanner.Scan(&lexer)
		if err != nil || token.Type == parse.EOF {
			return // the parser reports the error
		}
		if n == maxTokens {
			failCompile(token.Pos.Line, "script has more than %d tokens", maxTokens)
		}
		open.add(token.Type)
		if open.depth > maxLevels {
			failCompile(token.Pos.Line, "chunk has too many syntax levels")
		}
	}
}

// A nesting counts the constructs that are open at a token: brackets, blocks, and operators that
// may still lack their right operand.
type nesting struct {
	depth int
	marks []int // for each open bracket or block, the depth just inside it
}

func (n *nesting) add(token int) {
	inside := 0
	if len(n.marks) > 0 {
		inside = n.marks[len(n.marks)-1]
	}
	switch token {
	case '(', '[', '{', parse.TDo, parse.TIf, parse.TFunction, parse.TRepeat:
		n.depth++
		n.marks = append(n.marks, n.depth)
	case ')', ']', '}', parse.TEnd, parse.TUntil:
		if len(n.marks) > 0 {
			n.depth = inside - 1
			n.marks = n.marks[:len(n.marks)-1]
		}
	case '-', '#', '^', parse.TNot, parse.T2Comma:
		n.depth++
	case ',', ';', '=', parse.TAnd, parse.TOr, parse.TThen, parse.TLocal, parse.TWhile:
		n.depth = inside
	}
}

// enter accounts for a node of the tree, until leave is called.
func (c *compiler) enter(node ast.PositionHolder) {
	c.level++
	c.bytes += nodeBytes
	if c.level > maxLevels {
		failCompile(node.Line(), "chunk has too many syntax levels")
	}
}

func (c *compiler) leave() { c.level-- }

func (c *compiler) countFunction(node ast.PositionHolder) {
	c.functions++
	if c.functions > maxFunctions {
		failCompile(node.Line(), "script has more than %d functions", maxFunctions)
	}
}
