// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"io"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/oneserver"
)

// These tests feed wrong results to each checker, because a clean soak run cannot show that a checker
// detects anything.

func TestCacheChecker(t *testing.T) {
	for name, x := range map[string]struct {
		text  string
		legal bool
	}{
		"the known version":       {pageText(7, 2), true},
		"the version in doubt":    {pageText(7, 3), true},
		"an old version":          {pageText(7, 1), false},
		"one that was never sent": {pageText(7, 4), false},
		"another page":            {pageText(8, 2), false},
		"a part":                  {pageText(7, 2)[:100], false},
	} {
		l := new(cacheLedger)
		l.written(7, l.claim(7))
		l.written(7, l.claim(7))
		l.claim(7)
		if l.claim(7) != 0 {
			t.Fatal("a page in doubt is written again")
		}
		if err := l.found(7, l.known(7), x.text); (err == nil) != x.legal {
			t.Errorf("%s: wrong verdict from the cache checker: %v", name, err)
		}
	}
}

func TestJobChecker(t *testing.T) {
	for name, x := range map[string]struct {
		events string // after Sidekiq-1 and BullMQ-1 have been accepted
		legal  bool
	}{
		"each once":                     {"Sidekiq-1 BullMQ-1", true},
		"lost":                          {"BullMQ-1 outage rough", false},
		"lost in a clean stop":          {"BullMQ-1 outage broken", false},
		"lost with its connection":      {"BullMQ-1 outage rough broken", true},
		"lost by BullMQ":                {"Sidekiq-1 outage rough broken", false},
		"repeated":                      {"Sidekiq-1 BullMQ-1 BullMQ-1", false},
		"repeated after an outage":      {"Sidekiq-1 BullMQ-1 outage BullMQ-1", true},
		"repeated by Sidekiq":           {"Sidekiq-1 BullMQ-1 outage rough broken Sidekiq-1", false},
		"one of an earlier step is run": {"Sidekiq-1 BullMQ-1 outage BullMQ-0", false},
	} {
		l := new(jobLedger)
		for _, job := range []string{"Sidekiq-1", "BullMQ-1"} {
			l.offer(job, func() error { return nil })
		}
		for event := range strings.FieldsSeq(x.events) {
			switch event {
			case "outage":
				l.expectOutage()
			case "rough":
				l.expectLostAnswers()
			case "broken":
				l.event("broken", "")
			default:
				l.event("ran", event)
			}
		}
		if err := l.close(); (err == nil) != x.legal {
			t.Errorf("%s: wrong verdict from the job checker: %v", name, err)
		}
	}
}

func TestMessageChecker(t *testing.T) {
	for name, x := range map[string]struct {
		numbers []int // 1 was sent before the subscription, and 3 is in doubt
		legal   bool
	}{
		"all":                   {[]int{1, 2, 3, 4, 5}, true},
		"all that it must get":  {[]int{2, 4, 5}, true},
		"the one in doubt late": {[]int{2, 4, 3, 5}, true},
		"a gap":                 {[]int{2, 5}, false},
		"not the last":          {[]int{2, 4}, false},
		"one twice":             {[]int{2, 2, 4, 5}, false},
		"another order":         {[]int{2, 1, 4, 5}, false},
	} {
		f := new(feeds)
		send := func(err error) { f.send("news", func(int) error { return err }) }
		send(nil)
		sub := f.open("a")
		for _, err := range []error{nil, io.EOF, nil, nil} {
			send(err)
		}
		legal := true
		for _, n := range x.numbers {
			legal = legal && f.receive(sub, message{"news", n}) == nil
		}
		if legal := legal && f.caughtUp() == nil; legal != x.legal {
			t.Errorf("%s: legal is %t", name, legal)
		}
	}
}

func TestRefusalChecker(t *testing.T) {
	for text, excusable := range map[string]bool{
		"Redis::CommandError: LOADING no primary":         true,
		"Redis::ConnectionError: Connection lost":         true,
		"Redis::CommandError: OOM command not allowed":    false,
		"WRONGPASS invalid username-password pair":        false,
		"Redis::TimeoutError: Connection timed out":       false,
		"NOSCRIPT No matching script. Please use EVAL.":   false,
		"ERR AUTH called without any password configured": false,
	} {
		if oneserver.Excusable(refusal(text)) != excusable {
			t.Errorf("%s: excusable is %t", text, !excusable)
		}
	}
}

func TestLatencyChecker(t *testing.T) {
	m := new(meter)
	began := moment{at: time.Now().Add(-400 * time.Millisecond)}
	if passed := m.since(began); passed < 400*time.Millisecond {
		t.Errorf("%v have passed on a machine that does not starve", passed)
	}
	m.total.Add(int64(time.Hour))
	if passed := m.since(began); passed != 0 {
		t.Errorf("%v have passed on a machine that has only starved", passed)
	}

	var d duty
	d.allow(afterSilence)
	for _, legal := range []bool{true, false} { // settle resets the raised limit, so the second wait is too long
		d.record("a client", 2*time.Second)
		if _, err := d.settle(); (err == nil) != legal {
			t.Errorf("want legal %t: %v", legal, err)
		}
	}
}

func TestGrowthChecker(t *testing.T) {
	for name, x := range map[string]struct {
		series []int64
		rises  bool
	}{
		"a steady leak":           {[]int64{10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21}, true},
		"a leak below a sawtooth": {[]int64{10, 16, 13, 19, 16, 22, 19, 25, 23, 29, 26, 32}, true},
		"a sawtooth":              {[]int64{10, 20, 30, 10, 20, 30, 10, 20, 30, 10, 20, 30}, false},
		"a start":                 {[]int64{1, 10, 20, 20, 21, 20, 21, 20, 21, 22, 20, 21}, false},
	} {
		var series []int64
		for _, value := range x.series {
			series = append(series, value, value)
		}
		if got := rise(series); (got > descriptorSlack) != x.rises {
			t.Errorf("%s: it rises by %d", name, got)
		}
	}
}
