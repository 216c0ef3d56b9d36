// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
)

var updateFlag = flag.Bool("update", false, "write what the stories print into their files, and save the plans that catch mutants")

// TestStories runs the scripted scenarios in testdata and compares their output. Each line is a setting (set NAME
// VALUE) or a Step, followed by its expected output on tab-indented lines. All checkers run at the end.
func TestStories(t *testing.T) {
	files, err := filepath.Glob("testdata/*.story")
	if err != nil || len(files) == 0 {
		t.Fatal("no stories", err)
	}
	for _, name := range files {
		t.Run(strings.TrimSuffix(filepath.Base(name), ".story"), func(t *testing.T) {
			want, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			synctest.Test(t, func(t *testing.T) { got = tell(t, string(want)) })
			switch {
			case got == string(want):
			case *updateFlag:
				err = os.WriteFile(name, []byte(got), 0o600)
			default:
				t.Errorf("output of %s has changed to\n%s\n(run with -update to accept it)", name, got)
			}
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

// A teller runs a .story script line by line against a simulated cluster.
type teller struct {
	t       *testing.T
	c       *cluster
	waiting []*Op // the operations started by "go" steps, in order
}

func tell(t *testing.T, text string) string {
	p := &Plan{Nodes: MaxNodes, Set: DefaultSettings()}
	s := teller{t: t, c: newCluster(p, slog.New(slog.DiscardHandler))}
	defer s.c.close()
	var out strings.Builder
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "\t") {
			continue // expected output, which this run regenerates
		}
		out.WriteString(line)
		words, _, _ := strings.Cut(line, "#")
		if f := strings.Fields(words); len(f) > 0 {
			for _, l := range s.step(f) {
				out.WriteString("\t" + l + "\n")
			}
		}
	}
	s.c.healFaults()
	s.c.acting.Wait()
	s.c.settle()
	s.c.checkAll()
	for _, b := range s.c.broken {
		t.Errorf("violation: %v", b)
	}
	return out.String()
}

func (s *teller) step(words []string) []string {
	s.t.Helper()
	c := s.c
	switch words[0] {
	case "set":
		if err := c.p.Set.set(words[1], words[2]); err != nil {
			s.t.Fatal(err)
		}
		return nil
	case "nodes": // the number of nodes that list each other as peers
		fmt.Sscan(words[1], &c.p.Nodes)
		return nil
	case "join":
		c.acting.Wait()
		var out []string
		for _, o := range s.waiting {
			out = append(out, fmt.Sprintf("%s: %s", o.Step, answer(o)))
		}
		s.waiting = nil
		return out
	}
	st, err := parseStep(words)
	if err != nil {
		s.t.Fatal(err)
	}
	st.At = c.now()
	c.mu.Lock() // a stopping node reads the steps concurrently
	c.p.Steps = append(c.p.Steps, st)
	c.mu.Unlock()
	c.recordLinks()
	switch {
	case st.Verb == "wait":
		for range 10 {
			time.Sleep(st.time(0) / 10)
			c.recordLinks()
		}
	case st.Verb == "show":
		return s.show(st.Args[0])
	case st.Verb == "equal":
		return []string{s.equal(st.Args[0])}
	case st.isOp() && words[0] == "go":
		st.background()
		i := len(s.waiting)
		s.waiting = append(s.waiting, nil)
		c.acting.Go(func() { s.waiting[i] = c.act(st) })
		synctest.Wait()
	case st.isOp():
		if o := c.act(st); o != nil {
			return []string{answer(o)}
		}
		return []string{"nobody is there"}
	default:
		if err := c.fault(st); err != nil {
			s.t.Fatal(err)
		}
		synctest.Wait()
	}
	return nil
}

func answer(o *Op) string {
	switch {
	case o.err != nil:
		text, _, _ := strings.Cut(o.err.Error(), ";")
		return text
	case o.Verb == "get" || o.Verb == "load":
		if !o.found {
			return "nothing"
		}
		return o.value
	case o.Verb == "lock" && o.failed():
		return "held by " + o.met.Value.Bytes
	case o.Verb == "unlock" && o.stamp.IsZero():
		return "not held"
	}
	return "done"
}

// show returns one line per running node, with that node's keys and values in the region.
func (s *teller) show(region string) (out []string) {
	for _, l := range s.c.alive() {
		var held []string
		for _, e := range s.c.contents(l, region) {
			held = append(held, cache.KeyText(e.Key)+"="+unpadded(e.Value.Bytes))
		}
		slices.Sort(held)
		out = append(out, strings.TrimSpace(fmt.Sprintf("h%d: %s", l.host, strings.Join(held, " "))))
	}
	return out
}

// equal waits until all nodes have the same contents in the region, and returns "yes", or "no" on timeout.
func (s *teller) equal(region string) string {
	began := s.c.now()
	for s.c.now()-began < s.c.p.maxSettleTime() {
		nodes, same := s.c.alive(), true
		for _, l := range nodes[1:] {
			same = same && describeDifference(s.c.contents(nodes[0], region), s.c.contents(l, region)) == ""
		}
		if same {
			return "yes"
		}
		time.Sleep(100 * time.Millisecond)
	}
	return "no"
}
