// SPDX-License-Identifier: Apache-2.0

// Package script runs the Lua scripts of Redis clients. It knows no commands: each call of a
// script is passed to a function, which answers in RESP.
//
// Lua is 5.1, as in Redis. Scripts have the functions of the base, string, table and math
// libraries that do not reach outside the script, and redis, cjson, cmsgpack, struct and bit.
// A script leaves nothing behind but what it has written: globals and libraries that a run has
// changed are not used again (globals.go).
//
// # The interpreter
//
//	text ─ checkTokens ─ parse ─ compiler ─ Script ─ Prepare ─ Do
//
// The parser is that of github.com/yuin/gopher-lua. Its virtual machine is not used: it allocates for
// every string, keeps a table in up to three maps, and departs from Lua 5.1 in many corners.
//
//   - The compiler turns each node of the syntax tree into a Go closure, with locals resolved to slots
//     of a stack (compile_*.go). A call in Lua is a call in Go (call.go), and an error is a panic
//     (protect.go).
//   - A value holds a string or number in place (value.go). A table has an array part and an ordered
//     hash part (table.go).
//   - A run takes a state from a pool, with its stack, its libraries, and the tables and closures of
//     earlier runs (state.go). A typical script allocates little more than the bytes of its strings.
//   - The library functions convert arguments as C does (args.go).
//
// TestProgramsAsRedis compares random programs with redis-server; TestLua51 has a case for each
// rule. These differences remain: the wording of some errors, the order of pairs outside a list, the
// length of some tables with holes, the sign of NaN, and the last digit of functions such as
// math.exp. Lua 5.1 specifies none of them.
//
// Unlike in Redis, hexadecimal numbers with a point are refused, and so is a line comment that begins
// with a bracket and an equals sign; and string.format does not cut a string at a zero byte. There are
// no coroutines, weak tables, function environments or settings of cjson. A run may change its libraries,
// loadstring ignores the name of a chunk, and in t[i], x = f() the local i is read before f runs.
//
// # Limits
//
// A script comes from a client, so its memory is limited, and it can be ended. Compiling cannot be
// interrupted, and its cost is bounded by limits on the source (budget.go). A run has a meter
// (meter.go):
//
//   - Every 16 steps the clock is read. A run ends when a time that it was given is over, when
//     it is cancelled, or when memory is short even after a collection (memory.go).
//   - Under a memory limit, a Heap says how far the heap and the stacks of the process may grow.
//     Without one, they keep to the runtime's soft limit, or else may grow by about 384 MiB.
//     Measuring begins after a run's first millisecond or 256 KiB.
//   - Long tables grow by pages (paged.go). Other large allocations are checked before they are made.
//   - A string has at most MaxString bytes. Concatenation and the functions that make long
//     strings check that.
//   - A call, an iteration and an operation on a long string are steps. Pattern matching, sorting,
//     the codecs and the writing of the result count their own.
//   - The stack, the nesting of calls and the results of unpack are limited.
//
// Calls nest 20,000 deep and pcalls 200 deep, and unpack returns at most 7,999 values, as in Redis. A
// source has at most 1 MiB, 250,000 tokens, 2,000 functions, 1,000 levels of nesting, and 200 locals
// in one function. A nested call takes about a kilobyte of Go's stack, which counts as memory.
// All calls in progress together may lie within 500,000 levels of blocks and expressions, or half as many
// on a 32-bit system. A result nests 64 deep.
package script
