// SPDX-License-Identifier: Apache-2.0

package script

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"net"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/resp/wire"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first random program")
	rounds    = flag.Uint64("rounds", lab.Count[uint64](1500, 50_000), "random programs to compare with redis-server")
)

// argument is ARGV[1] of the programs.
const argument = "0755"

// A reference is a connection to redis-server.
type reference struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
}

func startReference(t *testing.T) *reference {
	t.Setenv("LC_ALL", "C") // Redis compares strings by its locale
	conn, err := net.Dial("tcp", redistest.Start(t).Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &reference{t, conn, bufio.NewReader(conn)}
}

func (r *reference) ask(args ...string) string {
	var w wire.Writer
	w.Array(len(args))
	for _, arg := range args {
		w.Bulk(arg)
	}
	if _, err := r.conn.Write(w.B); err != nil {
		r.t.Fatal(err)
	}
	return r.read()
}

// read returns the bytes of one reply.
func (r *reference) read() string {
	line, err := r.in.ReadString('\n')
	if err != nil {
		r.t.Fatal(err)
	}
	n, _ := strconv.Atoi(strings.TrimSpace(line[1:]))
	switch {
	case line[0] == '*':
		for range n {
			line += r.read()
		}
	case line[0] == '$' && n >= 0:
		body := make([]byte, n+2)
		if _, err := io.ReadFull(r.in, body); err != nil {
			r.t.Fatal(err)
		}
		line += string(body)
	}
	return line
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
	redis := startReference(t)
	var completed, different uint64
	for seed := *firstSeed; seed < *firstSeed+*rounds && different < 5; seed++ {
		program := randomProgram(seed)
		got, want := run(t, program, "", argument), redis.ask("EVAL", program, "0", argument)
		if want[0] != '-' {
			completed++
		}
		if withoutWording(got) != withoutWording(want) {
			different++
			shown := strings.TrimPrefix(strings.Replace(program, manyConstants, "\n", 1), prelude)
			t.Errorf("-seed %d: %s\n%s", seed, firstDifference(got, want), shown)
		}
		if seed%1000 == 0 {
			redis.ask("SCRIPT", "FLUSH")
		}
	}
	t.Logf("%d of %d programs ran to their end", completed, *rounds)
	if different == 0 && *rounds >= 100 && completed < *rounds*3/4 {
		t.Error("too many programs end in an error to compare much")
	}
}

// TestCasesAsRedis: the results that TestLua51 expects are those of redis-server.
func TestCasesAsRedis(t *testing.T) {
	redis := startReference(t)
	checkCases(t, func(script string) string { return redis.ask("EVAL", script, "0", argument) })
}
