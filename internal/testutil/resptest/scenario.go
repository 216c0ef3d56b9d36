// SPDX-License-Identifier: Apache-2.0

package resptest

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/testutil/respconn"
)

// A Step is one line of a scenario file, with a request and its expected reply:
//
//	SET k "two words"  -> OK
//	LATERAL.TYPE k     => "bytes"
//
// A reply after -> is also what Redis 7.4 returns; a reply after => is specific to Lateral. Replies
// are written in the format of Show, and … matches any text. An empty line ends a scenario, and #
// begins a comment line.
type Step struct {
	Where   string // file and line
	Request string
	Reply   string
	// AsRedis is set if the step uses ->, so Redis must give the same reply.
	AsRedis bool
}

// A Scenario is a sequence of steps that starts with empty databases.
type Scenario []Step

// ReadScenarios reads the files that match a pattern.
func ReadScenarios(t testing.TB, pattern string) (all []Scenario) {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	if err != nil || len(paths) == 0 {
		t.Fatalf("no scenarios in %s: %v", pattern, err)
	}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		var current Scenario
		for i, line := range strings.Split(string(text)+"\n", "\n") {
			line = strings.TrimSpace(line)
			switch {
			case line != "" && line[0] != '#':
				current = append(current, readStep(t, fmt.Sprintf("%s:%d", path, i+1), line))
			case line == "" && current != nil:
				all = append(all, current)
				current = nil
			}
		}
	}
	return all
}

func readStep(t testing.TB, where, line string) Step {
	request, reply, asRedis := strings.Cut(line, " -> ")
	if !asRedis {
		var found bool
		request, reply, found = strings.Cut(line, " => ")
		if !found {
			t.Fatalf("%s: a step has a request, -> or =>, and a reply", where)
		}
	}
	return Step{where, strings.TrimSpace(request), reply, asRedis}
}

// Check fails the test unless got matches the step's expected reply.
func (s Step) Check(t testing.TB, got string) {
	t.Helper()
	if !matches(s.Reply, got) {
		t.Errorf("%s: %s\n got %s\nwant %s", s.Where, s.Request, got, s.Reply)
	}
}

func matches(want, got string) bool {
	before, after, open := strings.Cut(want, "…")
	if !open {
		return want == got
	}
	rest, ok := strings.CutPrefix(got, before)
	for i := 0; ok && i <= len(rest); i++ {
		if matches(after, rest[i:]) {
			return true
		}
	}
	return false
}

// Words splits a request into arguments at spaces. An argument may be a quoted Go string.
func Words(request string) (args [][]byte) {
	for rest := strings.TrimSpace(request); rest != ""; rest = strings.TrimSpace(rest) {
		var word string
		if quoted, err := strconv.QuotedPrefix(rest); err == nil {
			word, _ = strconv.Unquote(quoted)
			rest = rest[len(quoted):]
		} else {
			word, rest, _ = strings.Cut(rest, " ")
		}
		args = append(args, []byte(word))
	}
	return args
}

// Show formats a sequence of RESP2 replies as text, separated by spaces. Replies look like OK, -ERR
// …, 1, "text", nil and [a b]. Show panics if the input is malformed.
func Show(replies []byte) string {
	var all []string
	for in := bufio.NewReader(bytes.NewReader(replies)); ; {
		if _, err := in.Peek(1); err != nil {
			return strings.Join(all, " ")
		}
		reply, err := ReadReply(in)
		if err != nil {
			panic(fmt.Sprintf("%v in %q", err, replies))
		}
		all = append(all, reply)
	}
}

// ReadReply reads one RESP2 reply and returns it in the format of Show.
func ReadReply(in *bufio.Reader) (string, error) {
	reply, err := respconn.Read(in)
	if err != nil {
		return "", err
	}
	return quoted(reply)
}

func quoted(r respconn.Reply) (text string, err error) {
	switch {
	case strings.IndexByte("+-:_$*", r.Type) < 0:
		return "", fmt.Errorf("no reply of RESP2 begins with %q", r.Type)
	case r.Type == '$' && !r.Null:
		return strconv.Quote(r.Text), nil
	case r.Items == nil:
		return r.Plain(), nil
	}
	items := make([]string, len(r.Items))
	for i, item := range r.Items {
		items[i], err = quoted(item)
		if err != nil {
			return "", err
		}
	}
	return "[" + strings.Join(items, " ") + "]", nil
}
