// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"encoding/hex"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func lazyAppend(term, after, commit uint64, entries ...*pb.Entry) *message {
	return &message{kind: kindRaft, lazy: true, raft: &pb.Message{Type: new(pb.MsgApp), Term: &term, Index: &after, Commit: &commit, Entries: entries}}
}

func TestExtend(t *testing.T) {
	log := []*pb.Entry{{Index: new(uint64(5))}, nil}
	next := &pb.Entry{Index: new(uint64(6))}
	held := lazyAppend(2, 4, 5, log[:1]...)
	for why, other := range map[string]*message{"another term": lazyAppend(3, 5, 5, next), "a gap": lazyAppend(2, 6, 5), "a repetition": lazyAppend(2, 4, 5), "a request": {kind: kindRequests}} {
		if held.extend(other) {
			t.Fatalf("the held append was extended despite %s", why)
		}
	}
	urgent := lazyAppend(2, 6, 4)
	urgent.lazy = false
	if !held.extend(lazyAppend(2, 5, 6, next)) || !held.extend(urgent) || held.lazy || !proto.Equal(held.raft, lazyAppend(2, 4, 6, log[0], next).raft) {
		t.Errorf("merged append: lazy: %t, %v; want it urgent, with entries 5 and 6 and commit 6", held.lazy, held.raft)
	}
	if log[1] != nil {
		t.Error("extend wrote into the log's backing array")
	}
}

func TestSmallEntryDoesNotHoldALargePacket(t *testing.T) {
	packet := appendToPacket(nil, &message{kind: kindReplies, items: []item{{data: make([]byte, 1000)}}})
	packet = appendToPacket(packet, lazyAppend(1, 1, 1, &pb.Entry{Data: []byte("entry")}))
	events, err := decodePacket(nil, 0, packet)
	must(err)
	if clear(packet); string(events[1].message.raft.Entries[0].Data) != "entry" {
		t.Error("the entry refers to the packet")
	}
}

// A Raft append message decodes correctly both in the current encoding and in that of an earlier
// build, which put the entries last.
func TestRaftMessageOfRelease(t *testing.T) {
	released, err := hex.DecodeString("1c0803200230ac0240ab023a0c100218ad022205656e7472793a020801")
	must(err)
	entry := &pb.Entry{Term: new(uint64(2)), Index: new(uint64(301)), Data: []byte("entry")}
	want := lazyAppend(2, 300, 299, entry, &pb.Entry{Type: new(pb.EntryConfChange)}).raft
	for _, encoded := range [][]byte{released, appendRaft(nil, want)} {
		r := newReader(encoded)
		got, err := decodeRaft(r.bytes())
		if err != nil || len(r.Rest) > 0 || !proto.Equal(got, want) {
			t.Errorf("%x is read as %v, %v; want %v", encoded, got, err, want)
		}
	}
}
