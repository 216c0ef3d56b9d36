// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"errors"
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
)

func TestUndecidedHistoryFails(t *testing.T) {
	for _, c := range []struct {
		final string
		limit int
		want  error
	}{{"3", maxSearch, nil}, {"9", maxSearch, errIllegal}, {"9", 100, errUndecided}, {"3", 2, errUndecided}} {
		history := []porcupine.Operation{{Input: &call{kind: read, reply: c.final}, Call: 1, Return: 2}}
		for range 8 {
			history = append(history, porcupine.Operation{Input: &call{kind: increment, err: errKilled}, Return: math.MaxInt64})
		}
		if err := checkLinearizable(redisObject, history, c.limit); !errors.Is(err, c.want) {
			t.Errorf("8 open increments that end in %s, within %d steps: %v, want %v", c.final, c.limit, err, c.want)
		}
	}
}

func TestWrongReplies(t *testing.T) {
	for _, c := range []struct {
		object string
		kind   kind
		right  string
		wrong  []string
	}{
		{"bank", read, "-7 3 nil 4", []string{"-7 3 4 4", "-7 3 nil nil"}},
		{"limiter", read, "-2 nil -2", []string{"-1 3 -1", "1 nil 1", "1 3 0"}},
		{"limiter", update, "nil 0 4 5 0", []string{"nil 0 4 1 -1", "nil 2 4 6 2", "OK -2 1 2 -2"}},
		{"jobs", finish, "1", []string{"0", "2"}},
	} {
		for _, reply := range append(c.wrong, c.right) {
			o := &call{object: c.object, kind: c.kind, reply: reply}
			if why := o.wrongReply(); (why == "") != (reply == c.right) {
				t.Errorf("%s replies %s: the verdict is %q", c.object, reply, why)
			}
		}
	}
}

func TestJobsAreJudged(t *testing.T) {
	pushed, claimed := &call{kind: push, arg: "j", reply: "1"}, &call{kind: claim, reply: "j"}
	finished, open := &call{kind: finish, arg: "j", reply: "1"}, &call{kind: claim, err: errKilled}
	for name, x := range map[string]struct {
		calls []*call
		at    []stage
		right bool
	}{
		"finished":           {[]*call{pushed, claimed, finished}, []stage{done}, true},
		"its worker died":    {[]*call{pushed, open}, []stage{active}, true},
		"lost":               {[]*call{pushed, open}, nil, false},
		"never pushed":       {nil, []stage{waiting}, false},
		"claimed by no call": {[]*call{pushed}, []stage{active}, false},
		"two workers":        {[]*call{pushed, claimed, claimed}, []stage{active}, false},
		"half moved":         {[]*call{pushed, claimed}, []stage{active, waiting}, false},
		"active again":       {[]*call{pushed, claimed, finished}, []stage{active}, false},
	} {
		c := &cluster{ordered: orderedRun{calls: x.calls}}
		c.judgeJobs(&life{}, "", map[string][]stage{"j": x.at})
		if (len(c.broken) == 0) != x.right {
			t.Errorf("%s: the verdict is %q", name, c.broken)
		}
	}
}
