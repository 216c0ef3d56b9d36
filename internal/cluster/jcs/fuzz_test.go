// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"bytes"
	"encoding/binary"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/testutil/hostile"
)

// FuzzConnection checks that reading terminates on any input, and that each decoded message
// survives a round trip in every generation that supports its operation.
func FuzzConnection(f *testing.F) {
	captures(f, "c2s", func(path string, g *Generation, b []byte) {
		if len(b) < 5000 {
			f.Add(b)
		}
	})
	for _, s := range []string{"\x00\x00\x00\x05" + streamHead + "\x70", "\x7f\xff\xff\xff", "\xff\xff\xff\xff", "\x00\x00\x00\x00", streamHead + "\x79\x79\x7b\x70",
		streamHead + "\x77\xff", "\x00\x00\x00\x01\x00\x00\x00\x00\x01"} {
		f.Add([]byte(s))
	}
	for _, c := range hostile.Cases() {
		s := c.Stream[:min(len(c.Stream), 1<<13)]
		f.Add(s)
		f.Add(append(binary.BigEndian.AppendUint32(nil, uint32(len(s))), s...))
		if len(c.Stream) >= 1<<13 {
			continue
		}
		if v, err := javaser.Decode(c.Stream, javaser.Limits{}); err == nil {
			m := put(JCS3, "k", "v")
			m.Value = v
			b, _ := NewWriter(JCS3, Serializer{}).Encode(m)
			f.Add(bytes.Clone(b))
			b, _ = NewWriter(JCS3, Serializer{Compress: true}).Encode(m)
			f.Add(bytes.Clone(b))
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, s := range []Serializer{{}, {Compress: true}} {
			n := min(len(b), 4)
			r := NewReader(bytes.NewReader(b[n:]), b[:n], s)
			for range 1000 {
				m, err := r.Next()
				if _, ok := err.(*SkippedError); ok {
					continue
				}
				if err != nil {
					break
				}
				if m.Op != Dispose {
					checkRoundTrips(t, m)
				}
			}
			if !r.Framed() {
				break
			}
		}
	})
}

func checkRoundTrips(t *testing.T, m *Message) {
	for _, g := range Generations {
		b, err := NewWriter(g, Serializer{}).Encode(m)
		if err != nil {
			continue // this generation lacks the operation
		}
		back, err := NewReader(bytes.NewReader(b[4:]), b[:4], Serializer{}).Next()
		if err != nil || back.Op != m.Op || back.Region != m.Region || back.Requester != m.Requester {
			t.Fatalf("JCS %s: %s came back as %v, %v", g.Name, line(m), back, err)
		}
	}
	if key, whole, err := KeyOf(m.Key); err == nil && !whole && len(key) < cache.MaxKey {
		v, err := JCS3.JavaKey(m.Region, key)
		if err != nil {
			return // no implementation writes a group within a group's name
		}
		if again, _, err := KeyOf(v); err != nil || again != key {
			t.Fatalf("key %q came back as %q, %v", key, again, err)
		}
	}
	if m.Value != nil {
		v, err := ValueOf(m.Value)
		if err != nil {
			t.Fatal(err)
		}
		Hash(v)
		Tree(v)
		if _, err := Java(v); err != nil {
			t.Fatalf("converting back to Java failed with %v for %q", err, v.Bytes)
		}
	}
}

// FuzzPacket checks that a discovery datagram that decodes keeps its kind, port and number of regions when it
// is re-encoded.
func FuzzPacket(f *testing.F) {
	captures(f, "udp_", func(path string, g *Generation, b []byte) { f.Add(b) })
	for _, c := range hostile.Cases() {
		f.Add(c.Stream[:min(len(c.Stream), 1<<13)])
	}
	f.Add(packetWithRegionsValue(f, hostile.SetBomb(60).Bytes()))
	f.Add([]byte{})
	f.Add([]byte("\x78\x9c\x03\x00\x00\x00\x00\x01"))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, s := range []Serializer{{}, {Compress: true}} {
			p, _, err := DecodePacket(b, &s)
			if err != nil {
				continue
			}
			again, err := p.Encode(&s)
			if err != nil {
				continue // JCS 1.3 has no REMOVE packet
			}
			if q, rest, err := DecodePacket(again, &s); err != nil || len(rest) > 0 || q.Port != p.Port || q.Kind != p.Kind || len(q.Regions) != len(p.Regions) {
				t.Fatalf("%+v came back as %+v, %v", p, q, err)
			}
		}
	})
}

// packetWithRegionsValue returns an announcement with another value in place of the list of regions.
func packetWithRegionsValue(t testing.TB, stream []byte) []byte {
	v, err := javaser.Decode(stream, javaser.Limits{})
	if err != nil {
		t.Fatal(err)
	}
	o := JCS3.discovery.newObject(func(r fieldRole) any {
		switch r {
		case "port":
			return int32(1)
		case "requester":
			return int64(2)
		case "regions":
			return v
		case "host":
			return &javaser.String{S: "h"}
		}
		return JCS3.kinds[int(Passive)]
	})
	b, err := javaser.Encode(o)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
