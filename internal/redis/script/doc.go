// SPDX-License-Identifier: Apache-2.0

// Package script runs the Lua scripts of Redis clients. It does not implement any Redis command:
// each command that a script calls is passed to a Host, which replies in RESP.
//
// The language is Lua 5.1, as in Redis. Scripts can use the functions of the base, string, table
// and math libraries that have no effect outside the script, and the libraries redis, cjson,
// cmsgpack, struct and bit. A script leaves nothing behind except its writes: if a run changes the
// globals or libraries, they are not reused (globals.go).
//
// A good reading order is:
//
//   - script.go: the API, and the course of one run
//   - value.go: how Lua values are represented
//   - compile_stmt.go: how statements become Go closures
//   - call.go: function calls, the stack and upvalues
//   - redis.go: redis.call, and the conversion between replies and Lua values
//   - meter.go: how a run is stopped when it exceeds a limit
//   - library.go: the libraries of FUNCTION LOAD, and how their functions are called
//   - library_variables.go: how a library keeps its variables between calls
//
// # The interpreter
//
//	text ─ checkTokens ─ parse ─ compiler ─ Script ─ Prepare ─ Do
//
// The parser comes from github.com/yuin/gopher-lua. That project's virtual machine is not used,
// because it allocates for every string, stores a table in up to three maps, and deviates from Lua
// 5.1 in many corner cases.
//
//   - The compiler turns each node of the syntax tree into a Go closure, and resolves locals to
//     stack slots (compile_*.go). A Lua call is a Go call (call.go), and a Lua error is a panic
//     (errors.go).
//   - A value stores a string or number inline (value.go). A table has an array part, and a hash
//     part that keeps insertion order (table.go).
//   - A run takes a state from a pool. The state holds the stack, the libraries, and recycled
//     tables and closures from earlier runs (state.go), so a typical script allocates little more
//     than the bytes of its strings.
//   - Library functions convert their arguments as Lua's C implementation does (args.go).
//
// TestProgramsAsRedis compares random programs with redis-server, and TestLua51 has a case for each
// language rule. These differences remain, all in behaviour that Lua 5.1 leaves unspecified: the
// wording of some errors, the order of pairs for keys outside a list, the length of some tables
// with holes, the sign of NaN, and the last digit of functions such as math.exp.
//
// There are also these differences from Redis:
//
//   - Hexadecimal numbers with a point are rejected, as is a line comment that begins with a
//     bracket and an equals sign.
//   - string.format does not truncate a string at a zero byte.
//   - There are no coroutines, weak tables, function environments or cjson settings.
//   - A run may modify its libraries.
//   - loadstring ignores the chunk name.
//   - In "t[i], x = f()", the local i is read before f runs.
//
// # Limits
//
// Scripts come from clients, so their memory is limited and they can be stopped. Compilation cannot
// be interrupted, so limits on the source bound its cost (compile_limits.go). Each run has a meter that
// enforces the other limits (meter.go):
//
//   - Work is counted in steps. A call, a loop iteration and an operation on a long string are one
//     step each. Pattern matching, sorting, the codecs and the writing of the result count steps as
//     they go.
//   - The clock is read every 16 steps. A run is aborted when it exceeds its time limit, when it is
//     cancelled, or when memory is still short after a garbage collection (memory.go).
//   - If the process has a memory limit, a Heap decides how far its heap and stacks may grow.
//     Otherwise the runtime's soft limit applies, and without a soft limit they may grow by about
//     384 MiB. Measuring starts once a run has taken 1 ms or allocated 256 KiB.
//   - Long tables grow by pages (paged.go). Other large allocations are checked before they are
//     made.
//   - A string has at most MaxString bytes. Concatenation and the functions that build long strings
//     check this limit.
//   - The stack size, the call depth and the number of results of unpack are limited.
//
// As in Redis, calls may nest 20,000 deep and pcalls 200 deep, and unpack returns at most 7,999
// values. A source may have at most 1 MiB, 250,000 tokens, 2,000 functions, 1,000 levels of
// nesting, and 200 locals in one function. Each nested call takes about a kilobyte of Go's stack,
// which counts as memory. The blocks and expressions that enclose all calls in progress may add up
// to 500,000 levels, or half as many on a 32-bit system. A script's result may nest 64 deep.
package script
