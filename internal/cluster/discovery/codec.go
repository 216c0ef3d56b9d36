// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"encoding/binary"
	"errors"
	"fmt"
	"unicode/utf8"

	"lateral/internal/base/cache"
)

// Limits and layout of version 1; doc.go has the table.
const (
	version = 1
	magic   = "LatD" // ends every datagram that has a Lateral section

	footerSize = 8  // size of the footer: the section's length and the magic, 4 bytes each
	fixedSize  = 29 // size of a section's fixed fields, before its strings
	// even with the footer, well below the 1232 bytes that every IPv6 path carries unfragmented
	maxSection = 1024

	maxName = 128 // bytes of a cluster, service or endpoint name
	maxHost = 253 // bytes of a host name: the limit of DNS

	// the most that UDP can carry; the JCS message, which lists regions, can be large
	maxDatagram = 64 << 10
)

// The flags of a section.
const (
	flagReceive = 1 << 0         // listens and wants changes
	flagTwin    = 1 << 1         // the packet is sent twice, encrypted and unencrypted
	flagsKind   = 3 << kindShift // in the outer flags of a sealed section: the Kind
	kindShift   = 2
	flagSealed  = 1 << 7 // the rest is sealed with the cluster's secret
)

// A Kind is the kind of a discovery packet.
type Kind uint8

// The packet kinds, which correspond to UDPDiscoveryMessage.BroadcastType in JCS. The values are
// part of the wire format, so only append to the list.
const (
	Announce Kind = iota + 1 // the sender is there (PASSIVE)
	Solicit                  // the sender is there and asks all others to announce themselves (REQUEST)
	Withdraw                 // the sender leaves (REMOVE)
)

// String returns the name of the kind.
func (k Kind) String() string {
	switch k {
	case Announce:
		return "announce"
	case Solicit:
		return "solicit"
	case Withdraw:
		return "withdraw"
	}
	return "?"
}

// A Packet is the Lateral section of one datagram.
type Packet struct {
	Kind     Kind
	Receive  bool
	Port     uint16 // TCP
	ID, Node cache.NodeID
	PID      uint32
	Seq      uint32 // sequence number of the sender's packets, starting at 1

	Cluster, Advertise, Host, Service, Endpoint string
}

// Errors for datagrams that cannot be decoded. ErrMalformed covers truncated and damaged datagrams.
var (
	ErrAlien     = errors.New("no Lateral section")
	ErrMalformed = errors.New("malformed section")
	ErrVersion   = errors.New("section of another version")
	ErrSealed    = errors.New("section is sealed with a cluster secret, and this host has none")
)

// Append appends a datagram to buf: the message for JCS nodes (may be empty) and the section.
// It fails if a text is too long.
func (p Packet) Append(buf, jcs []byte) ([]byte, error) {
	buf = append(buf, jcs...)
	start := len(buf)
	buf, err := p.section(buf)
	if err != nil {
		return buf, err
	}
	return footer(buf, start), nil
}

// footer appends the footer for the section that begins at buf[start].
func footer(buf []byte, start int) []byte {
	buf = binary.BigEndian.AppendUint32(buf, uint32(len(buf)-start))
	return append(buf, magic...)
}

// section appends the encoded section, without a footer.
func (p Packet) section(buf []byte) ([]byte, error) {
	for _, t := range p.texts() {
		if err := t.check(*t.text); err != nil {
			return buf, fmt.Errorf("discover: %w", err)
		}
	}
	var flags byte
	if p.Receive {
		flags |= flagReceive
	}
	buf = append(buf, version, flags, byte(p.Kind))
	buf = binary.BigEndian.AppendUint16(buf, p.Port)
	buf = binary.BigEndian.AppendUint64(buf, uint64(p.ID))
	buf = binary.BigEndian.AppendUint64(buf, uint64(p.Node))
	buf = binary.BigEndian.AppendUint32(buf, p.PID)
	buf = binary.BigEndian.AppendUint32(buf, p.Seq)
	for _, t := range p.texts() {
		buf = append(buf, byte(len(*t.text)))
		buf = append(buf, *t.text...)
	}
	return buf, nil
}

// split uses the footer to divide a datagram into the JCS message and the Lateral section.
func split(datagram []byte) (jcs, section []byte, err error) {
	end := len(datagram) - footerSize
	if end < 0 || string(datagram[end+4:]) != magic {
		return datagram, nil, ErrAlien
	}
	size := binary.BigEndian.Uint32(datagram[end:])
	if size > maxSection || int(size) > end {
		return nil, nil, fmt.Errorf("%w: it claims %d bytes of %d, at most %d are allowed", ErrMalformed, size, end, maxSection)
	}
	return datagram[:end-int(size)], datagram[end-int(size) : end], nil
}

func (p *Packet) decode(b []byte) error {
	switch {
	case len(b) < 2:
		return fmt.Errorf("%w: %d bytes", ErrMalformed, len(b))
	case b[0] != version:
		return fmt.Errorf("%w: %d, this host knows %d", ErrVersion, b[0], version)
	case b[1]&flagSealed != 0:
		return ErrSealed
	case len(b) < fixedSize:
		return fmt.Errorf("%w: %d bytes, at least %d are needed", ErrMalformed, len(b), fixedSize)
	}
	p.Receive = b[1]&flagReceive != 0
	p.Kind = Kind(b[2])
	p.Port = binary.BigEndian.Uint16(b[3:])
	p.ID = cache.NodeID(binary.BigEndian.Uint64(b[5:]))
	p.Node = cache.NodeID(binary.BigEndian.Uint64(b[13:]))
	p.PID = binary.BigEndian.Uint32(b[21:])
	p.Seq = binary.BigEndian.Uint32(b[25:])
	if p.Kind < Announce || p.Kind > Withdraw {
		return fmt.Errorf("%w: kind %d", ErrMalformed, p.Kind)
	}
	if p.ID == 0 {
		return fmt.Errorf("%w: no id", ErrMalformed)
	}
	// The fixed fields are followed by length-prefixed strings.
	b = b[fixedSize:]
	for _, t := range p.texts() {
		if len(b) == 0 || int(b[0]) > len(b)-1 {
			return fmt.Errorf("%w: it ends within the %s", ErrMalformed, t.name)
		}
		text := string(b[1 : 1+b[0]])
		if err := t.check(text); err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		*t.text = text
		b = b[1+b[0]:]
	}
	return nil // ignore any further fields, which come from a later version
}

// A textField describes one of a packet's strings: its name for errors, and its size limit in
// bytes.
type textField struct {
	name string
	max  int
	text *string
}

// texts returns the packet's strings in wire order. Only append to this list.
func (p *Packet) texts() [5]textField {
	return [5]textField{
		{"cluster name", maxName, &p.Cluster},
		{"advertised host", maxHost, &p.Advertise},
		{"host name", maxHost, &p.Host},
		{"service name", maxName, &p.Service},
		{"endpoint name", maxName, &p.Endpoint},
	}
}

// check validates the length and characters of s. This protects logs and terminals from strings
// that unauthenticated senders control.
func (t textField) check(s string) error {
	if len(s) > t.max {
		return fmt.Errorf("the %s has %d bytes, at most %d are allowed", t.name, len(s), t.max)
	}
	if !utf8.ValidString(s) {
		return fmt.Errorf("the %s is not UTF-8", t.name)
	}
	for _, r := range s {
		if r < ' ' || r == 0x7f {
			return fmt.Errorf("the %s has the control character %q", t.name, r)
		}
	}
	return nil
}
