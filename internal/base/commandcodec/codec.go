// SPDX-License-Identifier: Apache-2.0

// Package commandcodec encodes a cache.Command, its reply and its error, for the member that runs the
// writes of an exact or an ordered region. Released builds read and write the same.
package commandcodec

import (
	"encoding/binary"
	"errors"
	"slices"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/changelog"
)

// ErrMalformed is wrapped by every error of decoding.
var ErrMalformed = errors.New("a malformed command or reply")

// Flag returns 1 for true.
func Flag(set bool) byte {
	if set {
		return 1
	}
	return 0
}

// impliedWriter is the Stamp.Node that a record leaves out: that of all elements of an exact region.
const impliedWriter = 1

// AppendElement appends a record of package changelog. Its region number says whether it has attributes.
func AppendElement(b []byte, e cache.Element) []byte {
	e.Value = e.Value.Encoded()
	return changelog.Append(b, &cache.Change{Op: cache.Put, Element: e}, uint64(Flag(e.Attr != nil)), impliedWriter)
}

// ReadElement is the inverse of AppendElement.
func ReadElement(r *valuecodec.Reader) cache.Element {
	c, hasAttr, rest, err := changelog.Decode(r.Rest, impliedWriter, nil)
	r.Rest = rest
	if err != nil {
		r.Fail(err.Error())
	}
	if hasAttr == 0 {
		c.Element.Attr = nil
	}
	return c.Element
}

// ReadError returns why a reader has failed, or nil.
func ReadError(r *valuecodec.Reader) error {
	if r.Bad != "" {
		return errors.Join(ErrMalformed, errors.New(r.Bad))
	}
	return nil
}

// AppendCommand appends a command, without its region. Builds up to c582e3b ignore its end, which has SeenAttr,
// Stamp and Accessed.
func AppendCommand(b []byte, c *cache.Command) []byte {
	b = slices.Grow(b, 96+len(c.Key)+len(c.Value.Bytes))
	b = append(b, byte(c.Op), Flag(c.Seen != nil))
	if c.Seen != nil {
		b = valuecodec.AppendStamp(b, *c.Seen)
	}
	b = AppendElement(valuecodec.AppendText(b, c.Pattern), cache.Element{Key: c.Key, Value: c.Value, Attr: c.Attr})
	if c.SeenAttr == nil && c.Stamp.IsZero() {
		return b
	}
	return AppendElement(binary.AppendVarint(b, c.Accessed), cache.Element{Attr: c.SeenAttr, Stamp: c.Stamp})
}

// DecodeCommand is the inverse of AppendCommand. The command has parts of s.
func DecodeCommand(s string) (c cache.Command, err error) {
	r := valuecodec.Reader{Rest: s}
	c.Op = cache.Op(r.Byte())
	conditional := r.Byte() != 0
	if conditional {
		c.Seen = new(r.Stamp())
	}
	c.Pattern = r.Text()
	e := ReadElement(&r)
	c.Key, c.Value, c.Attr = e.Key, e.Value, e.Attr
	if r.Rest != "" {
		c.Accessed = r.Varint()
		seen := ReadElement(&r)
		c.SeenAttr, c.Stamp = seen.Attr, seen.Stamp
	}
	return c, ReadError(&r)
}

// EncodeReply encodes a reply.
func EncodeReply(rep *cache.Reply) []byte {
	b := valuecodec.AppendStamp(append(make([]byte, 0, 64), Flag(rep.Found), Flag(rep.Conflict)), rep.Stamp)
	b = AppendElement(binary.AppendUvarint(b, uint64(rep.Count)), rep.Element)
	b = binary.AppendUvarint(b, uint64(len(rep.Keys)))
	for _, key := range rep.Keys {
		b = valuecodec.AppendText(b, key)
	}
	for _, e := range rep.Elements {
		b = AppendElement(b, e)
	}
	return b
}

// DecodeReply is the inverse of EncodeReply. The reply has parts of s.
func DecodeReply(s string) (cache.Reply, error) {
	r := valuecodec.Reader{Rest: s}
	rep := cache.Reply{Found: r.Byte() != 0, Conflict: r.Byte() != 0, Stamp: r.Stamp(), Count: int(r.Uvarint()), Element: ReadElement(&r)}
	for n := r.Uvarint(); n > 0 && r.Bad == ""; n-- {
		rep.Keys = append(rep.Keys, r.Text())
	}
	for r.Rest != "" {
		rep.Elements = append(rep.Elements, ReadElement(&r))
	}
	return rep, ReadError(&r)
}

// Errors are those that keep their identity on the way. Their indexes are wire numbers.
type Errors []error

// The last byte of an outcome.
const (
	outcomeOK = iota
	outcomeError
	outcomeKinds // plus the index in Errors
)

type remoteError struct {
	text string
	kind error
}

func (e remoteError) Error() string { return e.text }
func (e remoteError) Unwrap() error { return e.kind }

// Join returns an outcome: the reply, or the error if there is one.
func (kinds Errors) Join(reply []byte, err error) []byte {
	if err == nil {
		return append(reply, outcomeOK)
	}
	kind := slices.IndexFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
	return append([]byte(err.Error()), byte(outcomeKinds+kind))
}

// Split is the inverse of Join.
func (kinds Errors) Split(b []byte) (reply []byte, err error) {
	if len(b) == 0 {
		return nil, ErrMalformed
	}
	switch reply, outcome := b[:len(b)-1], int(b[len(b)-1]); {
	case outcome == outcomeOK:
		return reply, nil
	case outcome == outcomeError || outcome-outcomeKinds >= len(kinds):
		return nil, errors.New(string(reply))
	default:
		return nil, remoteError{string(reply), kinds[outcome-outcomeKinds]}
	}
}
