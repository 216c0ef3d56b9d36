// SPDX-License-Identifier: Apache-2.0

// Package script runs the Lua scripts of Redis clients. It knows no commands: each call of a
// script is passed to a function, which answers in RESP.
//
// Lua is 5.1, as in Redis, by github.com/yuin/gopher-lua. Scripts have the functions of the
// base, string, table and math libraries that do not reach outside the script, and redis,
// cjson, cmsgpack, struct and bit. Each run has its own Lua state, so a script leaves nothing
// behind but what it has written.
//
// # Limits
//
// A script comes from a client, so its time and memory are limited (meter.go):
//
//   - Every 16 instructions the clock is read. A run ends when its time is over, when
//     it is cancelled, or when the heap of the process has grown by 128 MiB.
//   - A string has at most MaxString bytes. Concatenation is an instruction of the
//     virtual machine, which can double a string 40 times between two checks of the
//     heap: it is compiled to a call that checks the length (guard.go). Functions that
//     make long strings check it, too.
//   - Pattern matching is our own, which counts its steps (pattern.go).
//   - The size of arrays, and the nesting of calls and of the source text, are limited.
package script
