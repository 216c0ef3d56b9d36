// SPDX-License-Identifier: Apache-2.0

package replication

import "testing"

// A replica normally holds a reply until it has applied the write. If it has been dropped from the in-sync
// set, it releases the reply once the primary has committed a later write without it.
func TestDroppedReplicaReleasesRepliesOnThePrimarysWord(t *testing.T) {
	for position, want := range map[byte]string{0: "ok", 6: ""} {
		o := newReplica(t, &fakeLink{})
		o.followed.complete, o.followed.applied = true, 4
		got := ""
		o.Calls.Submit(RESP, []byte("request"), func(reply []byte, _ error) { got = string(reply) })
		o.Calls.Flush()
		o.Receive(2, string([]byte{replyMessage, 1, byte(statusDone), 5})+"ok")
		o.reconcile()
		if got != "" {
			t.Fatalf("reply before the empty write is answered = %q, want none", got)
		}
		o.Receive(2, string([]byte{replyMessage, 2, byte(statusDone), position}))
		if got != want {
			t.Errorf("reply after an empty write with the position %d = %q, want %q", position, got, want)
		}
	}
}
