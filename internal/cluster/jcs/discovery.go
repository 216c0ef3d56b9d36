// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"bytes"
	"compress/zlib"
	"fmt"
	"io"
	"slices"

	"lateral/internal/base/javaser"
)

// A Kind is the kind of a discovery message, with the number that JCS uses.
type Kind uint8

// The kinds of discovery message (UDPDiscoveryMessage.BroadcastType in JCS).
const (
	Passive Kind = iota // announces the sender and its regions
	// Request asks other nodes to announce themselves. JCS 1.3.3, 2 and 3 reply only if the request
	// lists regions.
	Request
	Withdrawal // REMOVE: the sender leaves; not in JCS 1.3
)

var kindNames = [...]string{"PASSIVE", "REQUEST", "REMOVE"}

// String returns the name of the constant in JCS.
func (k Kind) String() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return "?"
}

// Limits for a discovery datagram, in addition to the limits for the Java stream inside it.
const (
	maxPacketRegions = 4096     // the number of regions that a Lateral log can hold
	maxHostName      = 253      // bytes: the limit of DNS
	maxPacket        = 64 << 10 // bytes: what UDP can carry
)

// A Packet is a decoded discovery datagram (UDPDiscoveryMessage in JCS).
type Packet struct {
	Gen  *Generation
	Kind Kind
	// Host is the address that JCS 1.3 nodes dial. Later versions dial the datagram's source
	// address.
	Host string
	// Port is the sender's TCP port. In a REQUEST without regions it is the multicast group's port.
	Port      int
	Requester int64
	Regions   []string // the regions that use the announced lateral auxiliary
}

// Encode serializes the packet as a datagram. The serializer s is applied only for JCS 3 and 4.
func (p *Packet) Encode(s *Serializer) ([]byte, error) {
	if p.Kind > Withdrawal || p.Gen == JCS13 && p.Kind == Withdrawal {
		return nil, fmt.Errorf("%s does not exist in JCS %s", p.Kind, p.Gen.Name)
	}
	names := make([]javaser.Value, len(p.Regions))
	for i, r := range p.Regions {
		names[i] = &javaser.String{S: r}
	}
	o := p.Gen.discovery.newObject(func(r fieldRole) any {
		switch r {
		case "port":
			return int32(p.Port)
		case "requester":
			return p.Requester
		case "regions":
			return javaser.List(names)
		case "host":
			return &javaser.String{S: p.Host}
		}
		if p.Gen.usesEnums {
			return p.Gen.kinds[int(p.Kind)]
		}
		return int32(p.Kind)
	})
	b, err := javaser.Encode(o)
	if err != nil || !p.Gen.Framed {
		return b, err
	}
	return s.Seal(nil, b)
}

// DecodePacket reads the message at the start of a datagram. It also returns the bytes that follow
// the message, which JCS ignores.
func DecodePacket(b []byte, s *Serializer) (p *Packet, rest []byte, err error) {
	if len(b) > maxPacket {
		return nil, nil, fmt.Errorf("%w: a datagram of %d bytes", ErrProtocol, len(b))
	}
	// A datagram that starts with the Java stream header is neither compressed nor encrypted, even
	// if a serializer is configured.
	if !bytes.HasPrefix(b, []byte(streamHead)) && !s.Standard() {
		if b, rest, err = s.openPacket(b); err != nil {
			return nil, nil, err
		}
	}
	l := peerLimits
	l.Memory = 16 * maxPacket
	d := javaser.NewBytesDecoder(b, l)
	v, err := d.Next()
	if err != nil {
		return nil, nil, err
	}
	if rest == nil {
		rest = b[d.Offset():]
	}
	p, err = parsePacket(v)
	return p, rest, err
}

// openPacket decompresses or decrypts a datagram. For a compressed datagram it also returns the
// bytes that follow the message. For an encrypted one rest is nil, because the end of the
// ciphertext cannot be detected.
func (s *Serializer) openPacket(b []byte) (stream, rest []byte, err error) {
	if !s.Compress {
		stream, err = s.Open(b)
		return stream, nil, err
	}
	in := bytes.NewReader(b)
	z, err := zlib.NewReader(in)
	if err == nil {
		stream, err = io.ReadAll(io.LimitReader(z, maxPacket))
	}
	if err != nil {
		return nil, nil, s.openError(err)
	}
	return stream, b[len(b)-in.Len():], nil
}

func parsePacket(v javaser.Value) (*Packet, error) {
	o, ok := v.(*javaser.Object)
	if !ok {
		return nil, fmt.Errorf("%w: %s where a discovery message should be", ErrProtocol, describeValue(v))
	}
	// The class name identifies the generation.
	i := slices.IndexFunc(Generations, func(g *Generation) bool { return g.discovery.class.Name == o.Class.Name })
	if i < 0 {
		return nil, fmt.Errorf("%w: class %.100q where a discovery message should be", ErrProtocol, o.Class.Name)
	}
	f := fieldReader{o}
	p := &Packet{Gen: Generations[i], Requester: f.int64("requesterId"), Port: int(f.int64("port"))}
	// JCS 1.3 sends the kind as an int, and later generations send an enum.
	kind := -1
	switch k := f.value("messageType").(type) {
	case int32:
		kind = int(k)
	case *javaser.Enum:
		kind = slices.Index(kindNames[:], k.Const.S)
	}
	if kind < 0 || kind > int(Withdrawal) {
		return nil, fmt.Errorf("%w: a discovery message without a type", ErrProtocol)
	}
	p.Kind = Kind(kind)
	if p.Port < 0 || p.Port > 65535 {
		return nil, fmt.Errorf("%w: port %d", ErrProtocol, p.Port)
	}
	// An oversized host name or an invalid region name is ignored, and the rest of the packet is
	// still used.
	if h, ok := f.value("host").(*javaser.String); ok && len(h.S) <= maxHostName {
		p.Host = h.S
	}
	list, ok := javaser.Elements(f.value("cacheNames"))
	if !ok && f.value("cacheNames") != nil || len(list) > maxPacketRegions {
		return nil, fmt.Errorf("%w: a discovery message whose regions are not a list, or number more than %d", ErrProtocol, maxPacketRegions)
	}
	for _, n := range list {
		if s, ok := n.(*javaser.String); ok && s.S != "" && len(s.S) <= maxRegionName {
			p.Regions = append(p.Regions, s.S)
		}
	}
	return p, nil
}
