// SPDX-License-Identifier: Apache-2.0

package rdb

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

// ErrAppendOnly is returned for a snapshot that belongs to an append-only file. Such a snapshot is
// incomplete, because commands follow it in the same file or in others.
var ErrAppendOnly = errors.New("an append-only file")

// markSize is the length of the delimiter that redis-cli --rdb leaves after the snapshot when it
// writes to a pipe.
const markSize = 40

// CheckEnd returns an error if anything that could be data follows the snapshot. Call it after Next
// has returned io.EOF.
func (r *Reader) CheckEnd() error {
	in := &r.in
	rest := io.MultiReader(bytes.NewReader(in.buf[in.at:]), in.from)
	tail, err := io.ReadAll(io.LimitReader(rest, bufferSize))
	if err != nil {
		return err
	}
	text := bytes.Trim(tail, "\x00\r\n")
	isMark := len(text) == markSize && !bytes.ContainsFunc(text, func(c rune) bool { return c < '0' || c > 'z' })
	switch {
	case len(tail) < bufferSize && (len(text) == 0 || isMark):
		return nil
	case bytes.HasPrefix(text, []byte("*")), bytes.HasPrefix(text, []byte("#")):
		return fmt.Errorf("this is %w: commands follow its snapshot at byte %d", ErrAppendOnly, in.offset())
	}
	return fmt.Errorf("at byte %d: %w: other bytes follow the end of the snapshot", in.offset(), ErrDamaged)
}
