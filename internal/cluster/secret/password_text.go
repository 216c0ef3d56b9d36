// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"lateral/internal/base/textfmt"
)

// This file reads a password from a file or a pipe, so that the same bytes mean the same password everywhere.

const (
	// maxPasswordLength bounds the password's line, in bytes. A longer line means that this is not a
	// password file.
	maxPasswordLength = 4 << 10
	// maxPasswordInput is large enough for a line of maxPasswordLength in UTF-16, and for enough of the following
	// lines to recognize a comment.
	maxPasswordInput = 64 << 10
)

// ErrEmptyPassword is returned for an input without a password.
var ErrEmptyPassword = errors.New("its first line is empty, but must contain the password")

// ReadPasswordText returns the password in the first line of r, without surrounding white space, whatever the
// encoding and line ending. It does not wait for the end of a pipe. Errors never quote the input.
func ReadPasswordText(r io.Reader) (string, error) {
	in := bufio.NewReaderSize(r, maxPasswordInput)
	first, err := in.ReadSlice('\n')
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
		return "", err
	}
	// Include the input that is already buffered, which has the second byte of a UTF-16 line
	// ending.
	rest, _ := in.Peek(in.Buffered())
	return ParsePasswordText(bytes.Join([][]byte{first, rest}, nil))
}

// ParsePasswordText returns the password in the first line of text, by the same rules as ReadPasswordText.
func ParsePasswordText(text []byte) (string, error) {
	lines := textfmt.Lines(text)
	switch line := lines[0]; {
	case line == "":
		return "", ErrEmptyPassword
	case len(line) > maxPasswordLength:
		return "", fmt.Errorf("its first line has more than %d bytes, which is too long for a password", maxPasswordLength)
	case strings.ContainsRune(line, 0), !utf8.ValidString(line):
		return "", errors.New("its first line is not UTF-8 text, which clients send; save the file as UTF-8")
	case strings.HasPrefix(line, "# "), line[0] == '#' && strings.Join(lines[1:], "") != "":
		// The line could be a comment or a password that begins with #. Refuse to guess.
		return "", errors.New("its first line looks like a comment; leave only the password in the file")
	}
	return lines[0], nil
}
