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
