// SPDX-License-Identifier: Apache-2.0

package script

import (
	"fmt"
	"strings"

	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

// Limits on the source text. Parsing and compiling cannot be interrupted, so these limits bound
// their cost.
const (
	maxTokens    = 250_000
	maxLevels    = 1000 // nested blocks and expressions
	maxFunctions = 2000
	maxUpvalues  = 255 // per function
	maxLocals    = 200 // in scope in one function, as in Redis

	// uncheckedText is the size in bytes up to which checkTokens skips a source, because it is too
	// short to be expensive to parse.
	uncheckedText = 4096
)

// Estimated bytes of compiled code per syntax node and per upvalue.
const (
	nodeBytes    = 64
	upvalueBytes = 32
)

// failCompile aborts the compilation with an error. It panics, and compiler.compile recovers.
func failCompile(line int, format string, args ...any) {
	panic(failure(fmt.Sprintf("%s:%d: %s", chunkName, line, fmt.Sprintf(format, args...))))
}

// checkTokens rejects a source that has too many tokens or is nested too deeply. It runs before the
// parser, whose stack takes 300 bytes for each open construct.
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

// A nesting tracks how many constructs are open at the current token: brackets, blocks, and
// operators that may still be waiting for their right operand.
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
	// Unary and right-associative operators stay open until their operand ends.
	case '-', '#', '^', parse.TNot, parse.T2Comma:
		n.depth++
	// These tokens end an operand, which closes the operators opened since the innermost bracket or
	// block.
	case ',', ';', '=', parse.TAnd, parse.TOr, parse.TThen, parse.TLocal, parse.TWhile:
		n.depth = inside
	}
}

// enter counts a syntax node toward the nesting limit and the size estimate. The caller must call
// leave when it has compiled the node.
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
