// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"bytes"
	"fmt"
	"strconv"
)

// readInline reads an inline request, which is a line of words instead of a RESP array.
func (p *Reader) readInline() (args [][]byte, ok bool, err error) {
	line := p.buf[p.r:p.w]
	end := bytes.IndexByte(line, '\n')
	if end < 0 {
		if len(line) > p.maxLineLength() {
			return nil, false, fmt.Errorf("%w: too big inline request", ErrProtocol)
		}
		return nil, false, nil
	}
	p.consume(end + 1)
	if end > p.maxLineLength() {
		return nil, false, fmt.Errorf("%w: too big inline request", ErrProtocol)
	}
	args, ok = Split(bytes.TrimSuffix(line[:end], []byte("\r")))
	if !ok {
		return nil, false, fmt.Errorf("%w: unbalanced quotes in request", ErrProtocol)
	}
	p.SawInline = p.SawInline || len(args) > 0
	return args, true, nil
}

func isSpace(c byte) bool { return c == ' ' || '\t' <= c && c <= '\r' || c == 0 }

// Split splits a line into words (Redis: sdssplitargs); ok is false if a quote is not closed,
// or closed in the middle of a word.
func Split(line []byte) (words [][]byte, ok bool) {
	for {
		for len(line) > 0 && isSpace(line[0]) {
			line = line[1:]
		}
		if len(line) == 0 {
			return words, true
		}
		var word []byte
		if word, line, ok = nextWord(line); !ok {
			return nil, false
		}
		words = append(words, word)
	}
}

// nextWord parses the first word of a line, and returns the rest of the line. The line must not
// begin with a space.
func nextWord(line []byte) (word, rest []byte, ok bool) {
	word = []byte{}
	for len(line) > 0 && !isSpace(line[0]) {
		c := line[0]
		line = line[1:]
		if c != '"' && c != '\'' {
			word = append(word, c)
			continue
		}
		// Read up to the closing quote, which must be the end of the word.
		for {
			if len(line) == 0 {
				return nil, nil, false
			}
			if line[0] == c {
				break
			}
			var b byte
			b, line = nextQuotedByte(line, c)
			word = append(word, b)
		}
		if line = line[1:]; len(line) > 0 && !isSpace(line[0]) {
			return nil, nil, false
		}
	}
	return word, line, true
}

// nextQuotedByte decodes one byte or escape sequence inside quotes. In single quotes, only \' is an
// escape.
func nextQuotedByte(line []byte, quote byte) (b byte, rest []byte) {
	switch {
	case quote == '\'' && len(line) > 1 && line[0] == '\\' && line[1] == '\'':
		return '\'', line[2:]
	case quote == '\'' || line[0] != '\\' || len(line) == 1:
		return line[0], line[1:]
	}
	if len(line) > 3 && line[1] == 'x' {
		if n, err := strconv.ParseUint(string(line[2:4]), 16, 8); err == nil {
			return byte(n), line[4:]
		}
	}
	b = line[1]
	if i := bytes.IndexByte([]byte("nrtba"), b); i >= 0 {
		b = "\n\r\t\b\a"[i]
	}
	return b, line[2:]
}
