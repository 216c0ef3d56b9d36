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
	for _, request := range []string{next, "PING\r\n", "\r\n", "*0\r\n", "*2\r\n$3\r\nGET\r\n$0\r\n\r\n", "*2\r\n$4\r\nECHO\r\n$8\r\n*1\r\nAUTH\r\n",
		"*2\r\n$13\r\nPUNSUBSCRIBE?\r\n$40000\r\n" + strings.Repeat("\n", 40000) + "\r\n"} {
		var copied bytes.Buffer
		words, err := readRequest(bufio.NewReader(iotest.OneByteReader(strings.NewReader(request+next))), &copied)
		if err != nil || words != nil || copied.String() != request {
			t.Errorf("%.40q: copied %.40q, words %q, error %v; want exactly the request", request, &copied, words, err)
		}
	}
}

// A request that is not intercepted is passed on unchanged, and never together with further bytes.
func FuzzReadRequest(f *testing.F) {
	for _, request := range []string{"*2\r\n$4\r\nAUTH\r\n$1\r\nx\r\n", "auth \"a b\"\r\n", "*1\r\n$13\r\nLATERAL.CHECK\r\n", "*1\r\n$-1\r\n", "*3\r\n$3\r\nSET\r\n"} {
		f.Add(request)
	}
	f.Fuzz(func(t *testing.T, input string) {
		rest := strings.NewReader(input)
		in := bufio.NewReader(rest)
		var copied bytes.Buffer
		words, err := readRequest(in, &copied)
		consumed := input[:len(input)-rest.Len()-in.Buffered()]
		if words != nil && (copied.Len() > 0 || !isOwn([]byte(words[0]))) {
			t.Errorf("%q gives the words %q, and %q is copied", input, words, &copied)
		}
		if words == nil && err == nil && copied.String() != consumed {
			t.Errorf("%q is consumed, and %q is copied", consumed, &copied)
		}
	})
}
