// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"bufio"
	"bytes"
	"fmt"
	"io"

	"lateral/internal/redis/wire"
)

// maxOwnWords is the length of "HELLO 3 AUTH user password SETNAME name".
const maxOwnWords = 7

const checkCommand = "lateral.check"

// isOwn reports whether a relay has to look into the requests of a command.
func isOwn(name []byte) bool {
	return wire.IsWord(name, "auth") || wire.IsWord(name, "hello") || wire.IsWord(name, checkCommand)
}

// readRequest reads one request. If isOwn applies to its command, it returns the words. Any other request is
// copied to the writer as it arrives, so a request of any size needs no memory.
func readRequest(in *bufio.Reader, to io.Writer) (words []string, err error) {
	line, err := in.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	if line[0] != '*' {
		return readInline(line, to)
	}
	count, ok := lengthIn(line)
	if !ok {
		return nil, wire.ErrProtocol
	}
	header := bytes.Clone(line) // the next read overwrites the line
	if count > 0 && count <= maxOwnWords && startsOwn(in) {
		return readWords(in, count)
	}
	_, err = to.Write(header)
	for ; count > 0 && err == nil; count-- {
		var size int64
		if line, size, err = readBulkHeader(in); err == nil {
			to.Write(line) // an error also fails the copy
			_, err = io.CopyN(to, in, size+2)
		}
	}
	return nil, err
}

func readInline(line []byte, to io.Writer) (own []string, err error) {
	words, ok := wire.Split(bytes.Clone(bytes.TrimRight(line, "\r\n")))
	if !ok || len(words) == 0 || !isOwn(words[0]) {
		_, err = to.Write(line)
		return nil, err
	}
	for _, word := range words {
		own = append(own, string(word))
	}
	return own, nil
}

// startsOwn reports whether isOwn applies to the next bulk string, without consuming it.
func startsOwn(in *bufio.Reader) bool {
	start, _ := in.Peek(len("$4\r\n"))
	var header string
	var size int
	switch string(start) {
	case "$4\r\n", "$5\r\n":
		header, size = string(start), int(start[1]-'0')
	case "$13\r":
		header, size = "$13\r\n", len(checkCommand)
	default:
		return false
	}
	bulk, err := in.Peek(len(header) + size)
	return err == nil && isOwn(bulk[len(header):])
}

// lengthIn returns the number in a line such as "*3\r\n".
func lengthIn(line []byte) (n int64, ok bool) {
	digits, ok := bytes.CutSuffix(line[1:], []byte("\r\n"))
	if !ok {
		return 0, false
	}
	return wire.ParseInt(digits)
}

func readBulkHeader(in *bufio.Reader) (line []byte, size int64, err error) {
	const maxBulk = 1 << 40 // prevents an overflow; the source enforces its own limit
	line, err = in.ReadSlice('\n')
	if err != nil {
		return nil, 0, err
	}
	size, ok := lengthIn(line)
	if line[0] != '$' || !ok || size < 0 || size > maxBulk {
		return nil, 0, wire.ErrProtocol
	}
	return line, size, nil
}

func readWords(in *bufio.Reader, count int64) (words []string, err error) {
	for range count {
		_, size, err := readBulkHeader(in)
		if err != nil {
			return nil, err
		}
		if size > bufferSize {
			return nil, wire.ErrProtocol
		}
		word := make([]byte, size+2)
		if _, err := io.ReadFull(in, word); err != nil {
			return nil, err
		}
		words = append(words, string(word[:size]))
	}
	return words, nil
}

// writeRequest buffers a request. The writer's Flush reports any error.
func writeRequest(out *bufio.Writer, words []string) {
	fmt.Fprintf(out, "*%d\r\n", len(words))
	for _, word := range words {
		fmt.Fprintf(out, "$%d\r\n%s\r\n", len(word), word)
	}
}
