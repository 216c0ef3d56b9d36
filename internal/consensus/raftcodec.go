// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Package proto allocates for each field of a Raft message and copies each entry, which is a tenth
// of a follower's work. Appends, their acknowledgements and heartbeats have only numbers and
// entries, and are converted here, in the same format.

// Field numbers of raft.proto. Those of a Message up to fieldCommit are numbers, except fieldEntries.
const (
	fieldType    = 1
	fieldEntries = 7
	fieldCommit  = 8

	fieldEntryType  = 1
	fieldEntryTerm  = 2
	fieldEntryIndex = 3
	fieldEntryData  = 4
)

func appendField[T ~int32 | uint64](b []byte, field protowire.Number, value *T) []byte {
	if value == nil {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), uint64(*value))
}

// appendEntryHead appends what precedes the bytes of an entry in a message.
func appendEntryHead(b []byte, e *pb.Entry) []byte {
	var space [48]byte
	head := appendField(appendField(appendField(space[:0], fieldEntryType, e.Type), fieldEntryTerm, e.Term), fieldEntryIndex, e.Index)
	if e.Data != nil {
		head = protowire.AppendVarint(protowire.AppendTag(head, fieldEntryData, protowire.BytesType), uint64(len(e.Data)))
	}
	return append(protowire.AppendVarint(protowire.AppendTag(b, fieldEntries, protowire.BytesType), uint64(len(head)+len(e.Data))), head...)
}

// appendRaft appends a message after its length.
func appendRaft(b []byte, m *pb.Message) []byte {
	if m.Snapshot != nil || m.Reject != nil || m.RejectHint != nil || m.Context != nil || m.Vote != nil || m.Responses != nil {
		encoded, err := proto.Marshal(m)
		must(err)
		return protowire.AppendBytes(b, encoded)
	}
	var space, entrySpace [80]byte
	head := appendField(space[:0], fieldType, m.Type)
	for i, value := range [...]*uint64{m.To, m.From, m.Term, m.LogTerm, m.Index, nil, m.Commit} {
		head = appendField(head, protowire.Number(fieldType+1+i), value)
	}
	size := len(head)
	for _, e := range m.Entries {
		size += len(appendEntryHead(entrySpace[:0], e)) + len(e.Data)
	}
	b = append(protowire.AppendVarint(b, uint64(size)), head...)
	for _, e := range m.Entries {
		b = append(appendEntryHead(b, e), e.Data...)
	}
	return b
}

// decodeRaft returns a message that may refer to b.
func decodeRaft(b []byte) (*pb.Message, error) {
	if m := decodePlain(b); m != nil {
		return m, nil
	}
	m := &pb.Message{}
	return m, proto.Unmarshal(b, m)
}

// nextField takes a field with a tag of one byte off the front of b. It is a number, or bytes if it
// is bytesField. rest is nil for anything else.
func nextField(b []byte, bytesField int) (field int, number uint64, data, rest []byte) {
	size := -1
	switch field = int(b[0] >> 3); {
	case field == bytesField && protowire.Type(b[0]&7) == protowire.BytesType:
		data, size = protowire.ConsumeBytes(b[1:])
	case field != bytesField && protowire.Type(b[0]&7) == protowire.VarintType:
		number, size = protowire.ConsumeVarint(b[1:])
	}
	if size < 0 {
		return 0, 0, nil, nil
	}
	return field, number, data[:len(data):len(data)], b[1+size:]
}

// decodePlain returns nil unless a message has only the fields that appendRaft writes itself.
func decodePlain(b []byte) *pb.Message {
	m := &struct {
		pb.Message
		kind    pb.MessageType
		numbers [fieldCommit + 1]uint64
		first   [1]*pb.Entry
	}{}
	targets := [...]**uint64{fieldType + 1: &m.To, &m.From, &m.Term, &m.LogTerm, &m.Index, fieldCommit: &m.Commit}
	for len(b) > 0 {
		field, number, data, rest := nextField(b, fieldEntries)
		switch b = rest; {
		case field == 0 || field > fieldCommit:
			return nil
		case field == fieldType:
			m.kind, m.Type = pb.MessageType(number), &m.kind
		case field == fieldEntries:
			e := decodeEntry(data)
			if e == nil {
				return nil
			}
			if m.Entries == nil {
				m.Entries = m.first[:0]
			}
			m.Entries = append(m.Entries, e)
		default:
			m.numbers[field], *targets[field] = number, &m.numbers[field]
		}
	}
	return &m.Message
}

func decodeEntry(b []byte) *pb.Entry {
	e := &struct {
		pb.Entry
		kind        pb.EntryType
		term, index uint64
	}{}
	for len(b) > 0 {
		field, number, data, rest := nextField(b, fieldEntryData)
		switch b = rest; field {
		case fieldEntryType:
			e.kind, e.Type = pb.EntryType(number), &e.kind
		case fieldEntryTerm:
			e.term, e.Term = number, &e.term
		case fieldEntryIndex:
			e.index, e.Index = number, &e.index
		case fieldEntryData:
			e.Data = data
		default:
			return nil
		}
	}
	return &e.Entry
}
