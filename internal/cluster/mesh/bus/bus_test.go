// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"slices"
	"strings"
	"testing"

	"lateral/internal/base/valuecodec"
	"lateral/internal/testutil/meshtest"
)

func FuzzFrames(f *testing.F) {
	topic := Topic{Channel, "c"}.encode()
	var all []record
	for kind := range byte(holdingRecord + 1) {
		all = append(all, record{kind: kind + 1, number: 1, name: topic, body: "text"})
	}
	attach := func(s *meshtest.Station) {
		New(Config{CanReceive: func(bytes int64) bool { return bytes < maxText }}).Attach(s.Mesh)
	}
	meshtest.Fuzz(f, attach, meshtest.Frame(frameBus, new(encoder).append(nil, all)), meshtest.Frame(frameAck, 99),
		meshtest.Frame(frameBus, []byte{messageRecord}, 0, maxText, maxText, "x"))
}

func FuzzMissedTopics(f *testing.F) {
	f.Add(string(valuecodec.AppendText([]byte(recordMark), Topic{ShardChannel, "c"}.encode())))
	f.Add(recordMark + "\x05cut")
	f.Fuzz(func(t *testing.T, reply string) {
		topics, ok := decodeRecord(reply)
		size := len(recordMark)
		for _, topic := range topics {
			size += len(valuecodec.AppendText(nil, topic.encode()))
		}
		if ok && size > len(reply) {
			t.Errorf("%q decodes to %v, which is larger than the input", reply, topics)
		}
	})
}

func TestRecordsSpanFrames(t *testing.T) {
	var sent []record
	for _, name := range []int{0, 1, frameSize - 5, frameSize + 1} {
		for _, body := range []int{0, 1, frameSize, 9 * frameSize} {
			sent = append(sent, record{kind: messageRecord, number: uint64(body), name: strings.Repeat("n", name), body: strings.Repeat("b", body)})
		}
	}
	if received := transfer(t, sent, decoder{}); !slices.Equal(sent, received) {
		t.Errorf("sent %d records and received %d, want identical records", len(sent), len(received))
	}
}

// transfer encodes records into frames, and returns the records that d decodes from the frames.
func transfer(t *testing.T, sent []record, d decoder) (received []record) {
	var e encoder
	for e.sent < len(sent) {
		in := valuecodec.Reader{Rest: string(e.append(nil, sent))}
		for size := len(in.Rest); in.Rest != ""; {
			r, whole, err := d.next(&in)
			if err != nil || size > 64<<10 {
				t.Fatalf("a frame of %d bytes: %v", size, err)
			}
			if whole {
				received = append(received, r)
			}
		}
	}
	return received
}

func TestRecordsThatDoNotFitAreSkipped(t *testing.T) {
	large := strings.Repeat("l", 1<<20)
	sent := []record{
		{kind: messageRecord, name: "topic", body: large},
		{kind: messageRecord, name: large, body: "text"},
		{kind: replyRecord, number: 7, body: large},
		{kind: requestRecord, name: "script", body: large},
		{kind: messageRecord, name: "topic", body: "text"},
	}
	want := []record{
		{kind: messageRecord, name: "topic", skipped: true},
		{kind: messageRecord, skipped: true},
		{kind: replyRecord, number: 7, skipped: true},
		sent[3], sent[4],
	}
	received := transfer(t, sent, decoder{canReceive: func(int64) bool { return false }})
	if !slices.Equal(received, want) {
		t.Errorf("received %.20v, want %.20v", received, want)
	}
}
