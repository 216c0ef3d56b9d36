// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"bufio"
	"bytes"
	"strings"
	"testing"
	"testing/iotest"
)

func TestRequestsEndWhereRedisEndsThem(t *testing.T) {
	const next = "*1\r\n$4\r\nPING\r\n"
	for _, request := range []string{next, "PING\r\n", "ECHO " + strings.Repeat("x", 40000) + "\r\n", "\r\n", "*0\r\n", "*2\r\n$3\r\nGET\r\n$0\r\n\r\n", "*2\r\n$4\r\nECHO\r\n$8\r\n*1\r\nAUTH\r\n",
		"*2\r\n$13\r\nPUNSUBSCRIBE?\r\n$40000\r\n" + strings.Repeat("\n", 40000) + "\r\n"} {
		var copied bytes.Buffer
		err := copyRequest(bufio.NewReader(iotest.OneByteReader(strings.NewReader(request+next))), &copied)
		if err != nil || copied.String() != request {
			t.Errorf("%.40q: copied %.40q, error %v; want exactly the request", request, &copied, err)
		}
	}
}

// A request is either a health check, or is passed on unchanged, and never together with further bytes.
func FuzzCopyRequest(f *testing.F) {
	for _, request := range []string{"*2\r\n$4\r\nAUTH\r\n$1\r\nx\r\n", "lateral.check id\r\n", "*1\r\n$13\r\nLATERAL.CHECK\r\n", "*1\r\n$-1\r\n", "*3\r\n$3\r\nSET\r\n"} {
		f.Add(request)
	}
	f.Fuzz(func(t *testing.T, input string) {
		rest := strings.NewReader(input)
		in := bufio.NewReader(rest)
		if words, _ := readCheck(in); words != nil {
			if !strings.EqualFold(string(words[0]), "lateral.check") {
				t.Errorf("%q is taken for the health check %q", input, words)
			}
			return
		}
		var copied bytes.Buffer
		err := copyRequest(in, &copied)
		if consumed := input[:len(input)-rest.Len()-in.Buffered()]; err == nil && copied.String() != consumed {
			t.Errorf("%q is consumed, and %q is copied", consumed, &copied)
		}
	})
}
