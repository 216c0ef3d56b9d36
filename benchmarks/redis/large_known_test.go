// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A knownFailure is a promise that some cases of TestLargeCommands break. docs/reference/limits.md states each.
type knownFailure struct {
	policy string // "" is any
	reason string
	breach string // a pattern for the one way in which the cases may fail
	// always has the cases that must fail so. The cases of borderline may also pass: the state of the collector
	// decides them. Both are names with "; " between them.
	always, borderline string
}

// knownFailuresMiB is the maxmemory for which the failures under noeviction are listed. Another size refuses other cases.
const knownFailuresMiB = 128

// noRoom matches the refusals for lack of working memory. The room at the moment decides which one comes first.
const noRoom = `^refused: (ERR|EXECABORT .*:) (the answer would have|its answers would have|the command needs|maxmemory leaves no room)`

var knownFailures = []knownFailure{
	{
		policy: "noeviction",
		reason: "a read or deletion with a long request needs more than the room beside the keys",
		breach: noRoom,
		always: "EXISTS pages...; TOUCH pages...; MGET names...; DEL pages...; UNLINK pages...; MULTI DEL pages...; " +
			"HMGET src names... (hash); HDEL own* names... (hash); SMISMEMBER src names... (set); SREM own* names... (set); " +
			"ZMSCORE src names... (zset); GEOPOS src names... (zset); ZREM own* names... (zset)",
	},
	{
		policy: "noeviction",
		reason: "a request of very many short words is refused although it is below a fifteenth of maxmemory",
		breach: `^refused: ERR (the request has more than|the command needs)`,
		always: "XDEL own* ids... (stream)",
	},
	{
		policy: "noeviction",
		reason: "a script cannot clear a full cache, since it frees nothing before its end",
		breach: `^refused: ERR (not enough memory|the command needs \d+ MiB to work in)`,
		always: "EVAL scanScript 0 page:*; EVAL keysScript 0 page:*",
	},
	{
		policy: "noeviction",
		reason: "a reply that is not sent in parts needs more than the room beside the keys",
		breach: noRoom,
		always: "ECHO long; GETEX src PERSIST (string); EVAL_RO getScript 1 src (string); MULTI GET src (string); GETDEL own* (string); " +
			"HRANDFIELD src all WITHVALUES (hash); SSCAN src 0 COUNT all (set); SRANDMEMBER src all (set); SORT_RO src ALPHA (set); " +
			"SPOP own* all (set); ZSCAN src 0 COUNT all (zset); GEOSEARCH src FROMLONLAT 0 0 BYRADIUS 30000 km (zset); " +
			"ZPOPMIN own* all (zset); ZMPOP 1 own* MAX COUNT all (zset); LPOP own* all (list); " +
			"BLMPOP 1 1 own* RIGHT COUNT all (list)",
		borderline: "ZRANDMEMBER src all (zset); ZUNION 2 src none (zset); ZINTER 2 src src (zset); ZDIFF 2 src none (zset); " +
			"MULTI LRANGE src 0 -1 (list); XREAD STREAMS src 0 (stream)",
	},
	{
		reason: "a command that returns or lists what it removes takes the process past its limit",
		breach: `^passes maxmemory by 1?\d %`,
		borderline: "GETSET own* v (string); GETDEL own* (string); EVAL keysScript 0 page:*; " +
			"SPOP own* all (set); LPOP own* all (list); BLMPOP 1 1 own* RIGHT COUNT all (list)",
	},
	{
		policy: "noeviction",
		reason: "replies that are built whole take the process past its limit, above all for several clients",
		breach: `^passes maxmemory by 1?\d %`,
		borderline: "ZUNION 2 src none (zset); ZINTER 2 src src (zset); ZDIFF 2 src none (zset); " +
			"MULTI LRANGE src 0 -1 (list); XREAD STREAMS src 0 (stream)",
	},
	{
		policy:     "noeviction",
		reason:     "the connection of a request near the largest size is closed without an error",
		breach:     `^refused: EOF$`,
		borderline: "GEOADD own places...",
	},
}

func caseNames(list string) []string {
	if list == "" {
		return nil
	}
	return strings.Split(list, "; ")
}

// An expectation is a knownFailure of one case.
type expectation struct {
	reason     string
	breach     *regexp.Regexp
	borderline bool
}

func knownFailuresOf(policy string, c largeCase) (all []expectation) {
	for _, k := range knownFailures {
		if k.policy != "" && k.policy != policy {
			continue
		}
		borderline := slices.Contains(caseNames(k.borderline), c.String())
		if borderline || slices.Contains(caseNames(k.always), c.String()) {
			all = append(all, expectation{k.reason, regexp.MustCompile(k.breach), borderline})
		}
	}
	return all
}

// A verdict sorts the breaches of one case. The case has passed if nothing is unexpected or absent.
type verdict struct {
	known, unexpected []string
	absent            []string // the reasons of the failures that are listed, but have not happened
}

func compareWithKnown(breaches []string, expected []expectation) verdict {
	v := verdict{unexpected: slices.Clone(breaches)}
	for _, e := range expected {
		i := slices.IndexFunc(v.unexpected, e.breach.MatchString)
		switch {
		case i >= 0:
			v.known = append(v.known, fmt.Sprintf("known failure (%s): %s", e.reason, v.unexpected[i]))
			v.unexpected = slices.Delete(v.unexpected, i, i+1)
		case e.borderline:
			v.known = append(v.known, fmt.Sprintf("known failure (%s): borderline, and absent in this run", e.reason))
		default:
			v.absent = append(v.absent, e.reason)
		}
	}
	return v
}

func TestKnownFailuresAreCases(t *testing.T) {
	isCase := map[string]bool{}
	for _, c := range largeCases() {
		isCase[c.String()] = true
	}
	for _, k := range knownFailures {
		for _, name := range slices.Concat(caseNames(k.always), caseNames(k.borderline)) {
			if !isCase[name] {
				t.Errorf("%q is listed as a known failure, but is no case", name)
			}
		}
	}
}

func TestKnownFailureMustFailAsListed(t *testing.T) {
	always := []expectation{{breach: regexp.MustCompile("refused")}}
	borderline := []expectation{{breach: regexp.MustCompile("refused"), borderline: true}}
	for name, x := range map[string]struct {
		breaches   []string
		expected   []expectation
		complaints int
	}{
		"not listed":                  {[]string{"refused"}, nil, 1},
		"as listed":                   {[]string{"refused"}, always, 0},
		"passes":                      {nil, always, 1},
		"fails otherwise":             {[]string{"evicts"}, always, 2},
		"fails in a further way":      {[]string{"refused", "evicts"}, always, 1},
		"borderline, passes":          {nil, borderline, 0},
		"borderline, fails otherwise": {[]string{"evicts"}, borderline, 1},
	} {
		v := compareWithKnown(x.breaches, x.expected)
		complaints := slices.Concat(v.unexpected, v.absent)
		if len(complaints) != x.complaints {
			t.Errorf("%s: the complaints are %q, want %d", name, complaints, x.complaints)
		}
	}
}

func TestLargeOutcomesAreJudged(t *testing.T) {
	queue, cache := largeRun{"noeviction", 128, 1, ""}, largeRun{"volatile-lru", 288, 1, ""}
	oom := errors.New("OOM command not allowed")
	for _, x := range []struct {
		run     largeRun
		request string
		outcome largeOutcome
	}{
		{queue, "DEL pages...", largeOutcome{refusal: oom}},
		{queue, "SET own long", largeOutcome{refusal: errors.New("ERR syntax error")}},
		{queue, "SET own long", largeOutcome{evicted: 0.1}},
		{queue, "GET src", largeOutcome{peak: 135}},
		{cache, "GET src", largeOutcome{peak: 289}},
		{cache, "GET src", largeOutcome{evicted: 6}},
		{cache, "SUNIONSTORE own src none", largeOutcome{evicted: 51}},
		{cache, "SET own long", largeOutcome{refusal: oom}},
		{cache, "SET own long", largeOutcome{otherRefusal: oom}},
	} {
		if got := x.run.breaches(largeCase{request: x.request}, x.outcome); len(got) != 1 {
			t.Errorf("%v, %s, %v: the breaches are %q, want one", x.run, x.request, x.outcome, got)
		}
	}
}
