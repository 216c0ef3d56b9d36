// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"encoding/binary"
	"errors"
	"slices"

	"lateral/cache"
	"lateral/internal/changelog"
	"lateral/internal/valuecodec"
)

// Commands, replies and errors between an origin and the leader.

func bit(set bool) byte {
	if set {
		return 1
	}
	return 0
}

func appendElement(b []byte, e cache.Element) []byte {
	return appendEffect(b, uint64(bit(e.Attr != nil)), cache.Put, e)
}

func readElement(r *valuecodec.Reader) cache.Element {
	c, hasAttr, rest, err := changelog.Decode(r.Rest, writer, nil)
	if r.Rest = rest; err != nil {
		r.Fail(err.Error())
	}
	if hasAttr == 0 {
		c.Element.Attr = nil
	}
	return c.Element
}

func readError(r *valuecodec.Reader) error {
	if r.Bad != "" {
		return errors.Join(errEncoding, errors.New(r.Bad))
	}
	return nil
}

func encodeCommand(c *cache.Command) []byte {
	b := append(make([]byte, 0, 96+len(c.Key)+len(c.Value.Bytes)), byte(c.Op), bit(c.Seen != nil))
	if c.Seen != nil {
		b = valuecodec.AppendStamp(b, *c.Seen)
	}
	return appendElement(valuecodec.AppendText(b, c.Pattern), cache.Element{Key: c.Key, Value: c.Value, Attr: c.Attr})
}

func decodeCommand(s string) (c cache.Command, err error) {
	r := valuecodec.Reader{Rest: s}
	if c.Op = cache.Op(r.Byte()); r.Byte() != 0 {
		c.Seen = new(r.Stamp())
	}
	c.Pattern = r.Text()
	e := readElement(&r)
	c.Key, c.Value, c.Attr = e.Key, e.Value, e.Attr
	return c, readError(&r)
}

func encodeReply(rep *cache.Reply) []byte {
	b := valuecodec.AppendStamp(append(make([]byte, 0, 64), bit(rep.Found), bit(rep.Conflict)), rep.Stamp)
	b = appendElement(binary.AppendUvarint(b, uint64(rep.Count)), rep.Element)
	b = binary.AppendUvarint(b, uint64(len(rep.Keys)))
	for _, key := range rep.Keys {
		b = valuecodec.AppendText(b, key)
	}
	for _, e := range rep.Elements {
		b = appendElement(b, e)
	}
	return b
}

func decodeReply(s string) (cache.Reply, error) {
	r := valuecodec.Reader{Rest: s}
	rep := cache.Reply{Found: r.Byte() != 0, Conflict: r.Byte() != 0, Stamp: r.Stamp(), Count: int(r.Uvarint()), Element: readElement(&r)}
	for n := r.Uvarint(); n > 0 && r.Bad == ""; n-- {
		rep.Keys = append(rep.Keys, r.Text())
	}
	for r.Rest != "" {
		rep.Elements = append(rep.Elements, readElement(&r))
	}
	return rep, readError(&r)
}

// kinds are the errors that keep their identity on the way. Wire numbers: only append.
var kinds = []error{ErrNoHandler, cache.ErrFull, cache.ErrTooLarge}

const (
	outcomeOK = iota
	outcomeError
	outcomeKinds
)

type leaderError struct {
	text string
	kind error
}

func (e leaderError) Error() string { return e.text }
func (e leaderError) Unwrap() error { return e.kind }

func appendOutcome(reply []byte, err error) []byte {
	if err == nil {
		return append(reply, outcomeOK)
	}
	return append([]byte(err.Error()), byte(outcomeKinds+slices.IndexFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })))
}

func splitOutcome(b []byte) (reply []byte, err error) {
	if len(b) == 0 {
		return nil, errEncoding
	}
	switch reply, outcome := b[:len(b)-1], int(b[len(b)-1]); {
	case outcome == outcomeOK:
		return reply, nil
	case outcome == outcomeError || outcome-outcomeKinds >= len(kinds):
		return nil, errors.New(string(reply))
	default:
		return nil, leaderError{string(reply), kinds[outcome-outcomeKinds]}
	}
}
