// SPDX-License-Identifier: Apache-2.0

package script

import (
	"flag"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first random program")
	rounds    = flag.Uint64("rounds", lab.Count[uint64](1500, 50_000), "random programs to compare with redis-server")
)

// argument is ARGV[1] of the programs.
const argument = "0755"

// startReference starts redis-server. The function returns the bytes of its reply to a request.
func startReference(t *testing.T) (ask func(args ...string) string) {
	t.Setenv("LC_ALL", "C") // Redis compares strings by its locale
	conn := respconn.Dial(t, redistest.Start(t).Addr())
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

// firstDifference shows the first line in which two replies differ, other than their lengths.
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

// holes lists the lengths of tables that have grown with holes, in and out of order.
const holes = `local lengths = {}
for set = 0, 1023 do
  local ascending, shuffled = {}, {}
  for i = 1, 10 do
    if bit.band(set, 2 ^ (i - 1)) > 0 then ascending[i], shuffled[i * 7 % 11] = i, i end
  end
  lengths[set + 1] = table.concat({set, #ascending, #shuffled}, ' ')
end
return lengths`

// TestCasesAsRedis: the results that TestLua51 expects are those of redis-server, as are those of holes.
func TestCasesAsRedis(t *testing.T) {
	ask := startReference(t)
	checkCases(t, func(script string) string { return ask("EVAL", script, "0", argument) })
	if got, want := run(t, holes, ""), ask("EVAL", holes, "0"); got != want {
		t.Errorf("holes: %s", firstDifference(got, want))
	}
}
