// SPDX-License-Identifier: Apache-2.0

// Package script runs the Lua scripts of Redis clients. It knows no commands: each call of a
// script is passed to a function, which answers in RESP.
//
// Lua is 5.1, as in Redis. Scripts have the functions of the base, string, table and math
// libraries that do not reach outside the script, and redis, cjson, cmsgpack, struct and bit.
// A script leaves nothing behind but what it has written: each run has its own globals, and a
// copy of each library table that its text could change (globals.go).
//
// # The interpreter
//
// The parser, the compiler and the virtual machine are those of github.com/yuin/gopher-lua.
// Where they depart from Lua 5.1, this package goes around them:
//
//		text ─ checkTokens ─ parse ─ rewriter ─ compile ─ finish ─ Script ─ Prepare ─ Do
//
//	  - Assignments, loops and constructors that would be compiled wrongly are rewritten to
//	    equivalent ones (rewrite.go, rewrite_expr.go).
//	  - The operators .. # % and ^ are compiled to calls, and strings have metamethods for the
//	    other arithmetic (operators.go).
//	  - Each protected call runs in a Lua state of its own (protect.go).
//	  - The library functions are this package's, and convert arguments as C does (args.go).
//
// TestProgramsAsRedis compares random programs with redis-server; TestLua51 has a case for each
// rule. These differences remain: the wording of errors, the order of pairs outside a list, the
// length of some tables with holes, the sign of NaN, and the last digit of functions such as
// math.exp. Lua 5.1 specifies none of them.
//
// Unlike in Redis, hexadecimal numbers with a point are refused, and so is a line comment that begins
// with a bracket and an equals sign; and string.format does not cut a string at a zero byte.
//
// # Limits
//
// A script comes from a client, so its memory is limited, and it can be ended. Compiling cannot be
// interrupted, and its cost is counted beforehand (budget.go, constants.go). A run has a meter
// (meter.go):
//
//   - Every 16 instructions the clock is read. A run ends when a time that it was given is over, when
//     it is cancelled, or when the heap and the stacks of the process have grown by 128 MiB,
//     or by a sixteenth of the runtime's soft memory limit.
//   - A string has at most MaxString bytes. Concatenation and the functions that make long
//     strings check that.
//   - Pattern matching and sorting count their steps.
//   - The size of arrays, the nesting of calls and the results of unpack are limited.
//
// Calls nest 20,000 deep and pcalls 200 deep, and unpack returns at most 7,999 values, as in Redis. A
// source has at most 1 MiB, 250,000 tokens, 2,000 functions, 1,000 levels of nesting, about 30,000
// operations in one loop, and about 200 locals in one function.
package script
