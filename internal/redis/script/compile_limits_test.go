// SPDX-License-Identifier: Apache-2.0

package script

import (
	"runtime"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// costlyScripts returns scripts that fit in MaxText but are expensive to compile, each with part of its expected
// reply or error.
func costlyScripts() map[string]struct{ text, want string } {
	const levels, unknown = "too many syntax levels", "nonexistent global"
	locals := "local " + series(150, "v#", ",") + " "
	return map[string]struct{ text, want string }{
		"strings":      {"local t = {" + series(100_000, "'k#'", ",") + "} return #t", ":100000\r\n"},
		"numbers":      {"local t = {" + series(60_000, "-#", ",") + "} return t[60000]", ":-60000\r\n"},
		"records":      {"local t = {" + series(15_000, "k# = {#, 'v#'}", ",") + "} return t.k15000[1]", ":15000\r\n"},
		"commands":     {series(20_000, "redis.call('set', 'k#', #)", "\n") + " return 1", ":1\r\n"},
		"functions":    {"local t = {} " + series(maxFunctions, "function t.f#() return # end", " ") + " return t.f2000()", ":2000\r\n"},
		"branches":     {"local n = 900 if n == 0 then " + series(900, "elseif n == # then return #", " ") + " end", ":900\r\n"},
		"long string":  {"return #'" + strings.Repeat("x", 1_000_000) + "'", ":1000000\r\n"},
		"masked words": {"return #'" + strings.Repeat("goto", 250_000) + "'", ":1000000\r\n"},
		"folded":       {"local t = {" + series(30_000, "# + 0/0", ",") + "} return #t", ":30000\r\n"},

		"tokens":         {"return {" + strings.Repeat("1,", 500_000) + "}", "more than 250000 tokens"},
		"parentheses":    {"return " + strings.Repeat("(", 1_000_000), levels},
		"negations":      {"return " + strings.Repeat("not ", 200_000) + "1", levels},
		"powers":         {"return " + strings.Repeat("(a)^", 200_000) + "1", levels},
		"blocks":         {strings.Repeat("if a then ", 100_000), levels},
		"sum":            {"return " + strings.Repeat("a+", 100_000) + "1", levels},
		"sums":           {"local a = 0 " + strings.Repeat("a = "+strings.Repeat("a+", 900)+"1 ", 130) + "return a > 0", ":1\r\n"},
		"closures":       {"return {" + strings.Repeat("function() end,", 40_000) + "}", "more than 2000 functions"},
		"loops":          {strings.Repeat("repeat break until a ", 40_000) + "return 1", ":1\r\n"},
		"globals":        {series(60_000, "g#()", " "), unknown},
		"methods":        {"local a " + series(45_000, "a:m#()", " "), "attempt to index local"},
		"late constants": {"return {" + series(255, "#", ",") + strings.Repeat(",255", 120_000) + "}", "*120255\r\n"},
		"scopes": {strings.Repeat(locals+"return function() ", 200) + strings.Repeat("g() ", 40_000) +
			strings.Repeat("end ", 200), "$-1\r\n"},
		"deep names": {strings.Repeat("do ", 900) + strings.Repeat("g() ", 70_000) + strings.Repeat("end ", 900), unknown},
		"upvalues": {locals + "return function() local " + series(150, "w#", ",") + " return function() " +
			series(150, "v# = w#", " ") + " end end", "upvalues"},
		"long loop": {"for i = 1, 2 do " + strings.Repeat("g() ", 70_000) + " end", unknown},
		"targets":   {"local a a" + strings.Repeat(",a", 100_000) + " = 1", "too many local variables"},
	}
}

// Large ordinary scripts run, and compiling or rejecting a script allocates a bounded amount of memory.
// BenchmarkCompile measures the time.
func TestCompileBudget(t *testing.T) {
	lab.Slow(t)
	lab.Sequential(t)
	for name, c := range costlyScripts() {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := run(t, c.text, "+OK\r\n")
		runtime.ReadMemStats(&after)
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: reply = %.200q, want %q", name, got, c.want)
		}
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 200<<20 {
			t.Errorf("%s: %d MiB allocated, want at most 200", name, allocated>>20)
		}
	}
}

func BenchmarkCompile(b *testing.B) {
	for name, c := range costlyScripts() {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				Compile([]byte(c.text))
			}
		})
	}
}
