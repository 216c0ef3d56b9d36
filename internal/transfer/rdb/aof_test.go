// SPDX-License-Identifier: Apache-2.0

package rdb

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestPartOfAnAppendOnlyFileIsRefused(t *testing.T) {
	const head, keys = "REDIS0009", "\x00\x01k\x01v\xff\x00\x00\x00\x00\x00\x00\x00\x00"
	const preamble, command = "\xfa\x0caof-preamble\xc0\x01", "*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n"
	for file, want := range map[string]error{
		head + keys:            nil,
		head + keys + "\n\x00": nil,
		head + keys + strings.Repeat("0f", markSize/2):             nil,
		head + preamble + keys:                                     nil,
		head + "\xfa\x08aof-base\xc0\x00" + keys:                   nil,
		head + "\xfa\x08aof-base\xc0\x01" + keys:                   ErrAppendOnly,
		head + preamble + keys + command:                           ErrAppendOnly,
		head + keys + command[:1]:                                  ErrAppendOnly,
		head + keys + "#TS:1\r\n" + command:                        ErrAppendOnly,
		head + keys + head + keys:                                  ErrDamaged,
		head + keys + strings.Repeat("\x00", bufferSize) + command: ErrDamaged,
	} {
		for _, from := range []io.Reader{strings.NewReader(file), iotest.OneByteReader(strings.NewReader(file))} {
			_, r, err := readAll(from)
			if err == nil {
				err = r.CheckEnd()
			}
			if !errors.Is(err, want) {
				t.Errorf("%.80q: %v, want %v", file, err, want)
			}
		}
	}
}
