// SPDX-License-Identifier: Apache-2.0

package script

import (
	"flag"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"lateral/internal/redis/wire"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first random program")
	rounds    = flag.Uint64("rounds", lab.Count[uint64](1500, 50_000), "random programs to compare with redis-server")
)

// argument is passed to the test scripts as ARGV[1]. Its leading zero must not make it parse as
// octal.
const argument = "0755"

// startReference starts redis-server. It returns a function that sends a request and returns the raw reply.
func startReference(t *testing.T) (ask func(args ...string) string) {
	t.Setenv("LC_ALL", "C") // Redis compares strings by its locale
	conn := respconn.Dial(t, redistest.Redis74.Start(t).Addr())
	return func(args ...string) string {
		conn.SetDeadline(time.Now().Add(time.Minute))
		conn.Send(args...)
		return conn.Reply().Wire()
	}
}

var errorPosition = regexp.MustCompile(`on @user_script:\d+`)

// withoutWording reduces an error reply to its position.
func withoutWording(reply string) string {
	if strings.HasPrefix(reply, "-") {
		return "-" + errorPosition.FindString(reply)
	}
	return reply
}

// firstDifference shows the first line in which two replies differ, skipping the length header.
func firstDifference(got, want string) string {
	a, b := strings.Split(got, "\n"), strings.Split(want, "\n")
	for i := 1; i < min(len(a), len(b)); i++ {
		if a[i] != b[i] && got[0] == want[0] {
			return fmt.Sprintf("line %d of the output:\n got %q\nwant %q", i, a[i], b[i])
		}
	}
	return fmt.Sprintf("\n got %.300q\nwant %.300q", got, want)
}

// TestProgramsAsRedis: random programs give the same results as in redis-server.
//
//ci:smoke
func TestProgramsAsRedis(t *testing.T) {
	ask := startReference(t)
	var completed, different uint64
	for seed := *firstSeed; seed < *firstSeed+*rounds && different < 5; seed++ {
		program := randomProgram(seed)
		got, want := run(t, program, "", argument), ask("EVAL", program, "0", argument)
		if want[0] != '-' {
			completed++
		}
		if withoutWording(got) != withoutWording(want) {
			different++
			shown := strings.TrimPrefix(strings.Replace(program, manyConstants, "\n", 1), prelude)
			t.Errorf("-seed %d: %s\n%s", seed, firstDifference(got, want), shown)
		}
		if seed%1000 == 0 {
			ask("SCRIPT", "FLUSH")
		}
	}
	t.Logf("%d of %d programs ran to their end", completed, *rounds)
	if different == 0 && *rounds >= 100 && completed < *rounds*3/4 {
		t.Error("too many programs end in an error to compare much")
	}
}

// holes is a script that returns the lengths of sparse tables, filled in ascending and in shuffled order.
const holes = `local lengths = {}
for set = 0, 1023 do
  local ascending, shuffled = {}, {}
  for i = 1, 10 do
    if bit.band(set, 2 ^ (i - 1)) > 0 then ascending[i], shuffled[i * 7 % 11] = i, i end
  end
  lengths[set + 1] = table.concat({set, #ascending, #shuffled}, ' ')
end
return lengths`

// redis-server confirms the results that TestLua51 and TestNumbersInCommands expect, and agrees on the lengths of
// sparse tables.
//
//ci:smoke
func TestCasesAsRedis(t *testing.T) {
	ask := startReference(t)
	eval := func(script string) string { return ask("EVAL", script, "0", argument) }
	checkCases(t, eval)
	checkNumberWords(t, eval)
	if got, want := run(t, holes, ""), ask("EVAL", holes, "0"); got != want {
		t.Errorf("holes: %s", firstDifference(got, want))
	}
}

// An echo is a Host that replies to each command with its last argument.
type echo struct{ host }

func (echo) Call(args [][]byte) []byte {
	var w wire.Writer
	w.Bytes(args[len(args)-1])
	return w.B
}

// numberWords maps Lua expressions to the argument strings that redis.call passes to a command.
var numberWords = map[string]string{
	"19.99": "19.99", "0.1": "0.1", "0.1 + 0.2": "0.30000000000000004", "-tonumber('0')": "0", "-7": "-7", "1/0": "inf", "-1/0": "-inf",
	"1e15": "1000000000000000", "1800000000 * 1e9": "1800000000000000000", "-2^62": "-4611686018427387904",
	"2^63": "9223372036854776000", "5e18": "5e+18", "1.2345678912345e20": "123456789123450000000", "1.2345678912345e21": "1.2345678912345e+21",
	"1e100": "1e+100", "1e-6": "0.000001", "1e-7": "1e-7", "1.25e-5": "1.25e-5", "5e-324": "5e-324",
	"1/300": "0.0033333333333333335", "-1/3000": "-3.333333333333333e-4", "9999.1234567": "9999.1234567", "10000.1234567": "1.00001234567e+4",
	"1800000000.123456": "1800000000.123456", "1234567890.1234567": "1.2345678901234567e+9",
}

func checkNumberWords(t *testing.T, eval func(script string) string) {
	for expression, word := range numberWords {
		got := eval("return redis.call('ECHO', " + expression + ")")
		if got != fmt.Sprintf("$%d\r\n%s\r\n", len(word), word) {
			t.Errorf("%s: got %q, want %s", expression, got, word)
		}
	}
}

func TestNumbersInCommands(t *testing.T) {
	checkNumberWords(t, func(script string) string { return runOn(t, echo{}, script) })
}
