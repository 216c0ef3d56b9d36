// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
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
			t.Fatalf("it is extended despite %s", why)
		}
	}
	urgent := lazyAppend(2, 6, 4)
	urgent.lazy = false
	if !held.extend(lazyAppend(2, 5, 6, next)) || !held.extend(urgent) || held.lazy || !proto.Equal(held.raft, lazyAppend(2, 4, 6, log[0], next).raft) {
		t.Errorf("lazy: %t, %v", held.lazy, held.raft)
	}
	if log[1] != nil {
		t.Error("the log was written to")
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

// FuzzRaftCodec compares both directions with package proto.
func FuzzRaftCodec(f *testing.F) {
	for _, m := range []*pb.Message{
		lazyAppend(1<<63, 300, 0, &pb.Entry{Type: new(pb.EntryConfChange), Term: new(uint64(7)), Data: make([]byte, 200)}, &pb.Entry{}, &pb.Entry{Data: []byte{}}).raft,
		{Type: new(pb.MessageType(-1)), To: new(uint64(1)), From: new(uint64(2)), LogTerm: new(uint64(3))},
		{Reject: new(true)}, {RejectHint: new(uint64(1))}, {Context: []byte("x")}, {Vote: new(uint64(1))}, {Snapshot: &pb.Snapshot{}}, {Responses: []*pb.Message{{}}},
	} {
		b, err := proto.Marshal(m)
		must(err)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		want, again := &pb.Message{}, &pb.Message{}
		wantErr := proto.Unmarshal(b, want)
		if got, err := decodeRaft(b); (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
			t.Fatalf("decoded as %v, %v; want %v, %v", got, err, want, wantErr)
		}
		if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, want) != nil {
			return
		}
		encoded, _ := protowire.ConsumeBytes(appendRaft(nil, want))
		if err := proto.Unmarshal(encoded, again); err != nil || !proto.Equal(again, want) {
			t.Errorf("%v became %v, %v", want, again, err)
		}
	})
}
