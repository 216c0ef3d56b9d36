// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// probesWithin waits for d, and returns the messages of type probeMessage that were sent since the last call.
func probesWithin(o *Replicator, l *fakeLink, d time.Duration) []string {
	time.Sleep(d)
	synctest.Wait()
	o.mu.Lock()
	defer o.mu.Unlock()
	sent := l.sent
	l.sent = nil
	return slices.DeleteFunc(sent, func(message string) bool { return message[0] != probeMessage })
}

func TestProbesFollowALateReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &fakeLink{rings: true}
		o := newReplica(t, link)
		call := func() {
			o.Calls.Submit(RESP, []byte("request"), func([]byte, error) {})
			o.Calls.Flush()
		}
		expect := func(want int, d time.Duration, when string) []string {
			t.Helper()
			sent := probesWithin(o, link, d)
			if len(sent) != want {
				t.Fatalf("%d probes %s, want %d", len(sent), when, want)
			}
			return sent
		}
		call()
		o.Receive(2, string([]byte{replyMessage, 1, byte(statusDone), 0}))
		expect(0, time.Second, "after a prompt reply")

		call()
		first := expect(1, probeSlack, "when the reply is late")[0]
		expect(5, time.Minute, "for a blocked command")
		o.Receive(2, string([]byte{pongMessage})+first[1:])
		call()
		expect(1, maxProbeGap, "after the echo of a host that was paused")
		o.close()
	})
}

// callAndAnswer makes a replica's call number id, which the primary answers after the given time.
func callAndAnswer(o *Replicator, id byte, after time.Duration) {
	o.Calls.Submit(RESP, []byte("request"), func([]byte, error) {})
	o.Calls.Flush()
	time.Sleep(after)
	o.Receive(2, string([]byte{replyMessage, id, byte(statusDone), 0}))
}

// Writes in quick succession share the alarm's system calls. Sparse writes clear the alarm, so that it
// wakes no thread.
func TestSeriesOfWritesSharesTheAlarm(t *testing.T) {
	for pause, want := range map[time.Duration][2]int{0: {10, minSeries}, probeSlack: {100, 100}} {
		synctest.Test(t, func(t *testing.T) {
			tr := new(trace)
			o := newReplica(t, tr)
			defer o.close()
			for id := range byte(100) {
				callAndAnswer(o, id+1, probeSlack/30)
				time.Sleep(pause)
			}
			steps := strings.Join(tr.steps, " ")
			if got := [2]int{strings.Count(steps, "set"), strings.Count(steps, "clear")}; got != want {
				t.Errorf("100 writes with pauses of %v set and clear the alarm %v times, want %v", pause, got, want)
			}
		})
	}
}

// An alarm that a series has left armed sends no probe by itself, and does not change when a late reply is probed.
func TestProbeAfterASeriesIsOnTime(t *testing.T) {
	for _, pause := range []time.Duration{0, probeSlack / 3, probeSlack * 2 / 3, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			link := &fakeLink{rings: true}
			o := newReplica(t, link)
			defer o.close()
			for id := range byte(2 * minSeries) {
				callAndAnswer(o, id+1, time.Microsecond)
			}
			idle := probesWithin(o, link, pause)
			o.Calls.Submit(RESP, []byte("request"), func([]byte, error) {})
			o.Calls.Flush()
			early, due := probesWithin(o, link, probeSlack-1), probesWithin(o, link, 1)
			if len(idle) != 0 || len(early) != 0 || len(due) != 1 {
				t.Errorf("after a pause of %v: %d probes while idle, %d early and %d on time; want 0, 0 and 1", pause, len(idle), len(early), len(due))
			}
		})
	}
}

func TestProbesAllowForTheRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const trip = 10 * time.Millisecond
		link := &fakeLink{rings: true}
		o := newReplica(t, link)
		defer o.close()
		time.Sleep(trip)
		o.Receive(2, string(binary.AppendUvarint([]byte{pongMessage}, 0)))
		o.Calls.Submit(RESP, []byte("request"), func([]byte, error) {})
		o.Calls.Flush()
		early, due := probesWithin(o, link, 2*trip), probesWithin(o, link, probeSlack)
		if len(early) != 0 || len(due) != 1 {
			t.Errorf("%d probes within two round trips, and %d just after; want 0 and 1", len(early), len(due))
		}
	})
}

// A probeMessage is answered with a pong. The extra segment lets TCP detect the loss of an earlier segment
// without waiting for a timeout.
func TestProbeIsEchoed(t *testing.T) {
	link := new(fakeLink)
	o := newReplica(t, link)
	link.sent = nil
	o.Receive(2, string([]byte{probeMessage, 7}))
	if got := strings.Join(link.sent, " "); got != string([]byte{pongMessage, 7}) {
		t.Errorf("reply to a probe = %q, want a pong with the same payload", got)
	}
}
