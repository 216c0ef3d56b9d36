// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"bufio"
	"io"
	"regexp"
	"slices"

	"lateral/internal/redis/wire"
)

// maxBulk prevents an overflow. The source enforces its own limit.
const maxBulk = 1 << 40

// copyRequest copies one request to the writer as it arrives, so a request of any size needs no memory.
func copyRequest(in *bufio.Reader, to io.Writer) error {
	line, err := in.ReadSlice('\n')
	if len(line) == 0 || line[0] != '*' {
		// An inline request is one line, which may be longer than the buffer.
		for ; err == bufio.ErrBufferFull; line, err = in.ReadSlice('\n') {
			to.Write(line) // an error also fails the last write
		}
		if err == nil {
			_, err = to.Write(line)
		}
		return err
	}
	array, _, ok := wire.CutHeader(line)
	if !ok {
		return wire.ErrProtocol
	}
	_, err = to.Write(line)
	for left := array.Length; left > 0 && err == nil; left-- {
		if line, err = in.ReadSlice('\n'); err != nil {
			return err
		}
		bulk, _, ok := wire.CutHeader(line)
		if !ok || bulk.Type != '$' || bulk.Length < 0 || bulk.Length > maxBulk {
			return wire.ErrProtocol
		}
		to.Write(line) // an error also fails the copy
		_, err = io.CopyN(to, in, bulk.Length+2)
	}
	return err
}

// checkRequest matches LATERAL.CHECK and LATERAL.CHECK ID, as an array or inline. Its groups capture the words.
var checkRequest = regexp.MustCompile(`(?i)^(?:\*1\r\n\$13\r\n(lateral\.check)\r|\*2\r\n\$13\r\n(lateral\.check)\r\n\$2\r\n(id)\r|(lateral\.check)(?: (id))?\r?)\n`)

// readCheck waits for the next request. If that is the health check of a proxy, readCheck consumes it and
// returns its words. Otherwise it returns nil.
func readCheck(in *bufio.Reader) (words [][]byte, err error) {
	if _, err := in.Peek(1); err != nil {
		return nil, err
	}
	arrived, _ := in.Peek(in.Buffered())
	match := checkRequest.FindSubmatch(arrived)
	if match == nil {
		return nil, nil
	}
	in.Discard(len(match[0]))
	return slices.DeleteFunc(match[1:], func(word []byte) bool { return word == nil }), nil
}
