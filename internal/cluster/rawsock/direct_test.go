// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
	"time"
)

// A connection of a Direct listener keeps what an HTTP server relies on: deadlines, writes that exceed
// the socket's buffer, and closing the sending side alone.
func TestDirectConnectionBehavesLikeASocket(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := Direct(ln).Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	server.SetReadDeadline(time.Unix(1, 0))
	_, err = server.Read(make([]byte, 1))
	if failure, ok := errors.AsType[net.Error](err); !ok || !failure.Timeout() {
		t.Errorf("Read after the deadline = %v, want a timeout", err)
	}
	server.SetReadDeadline(time.Time{})

	sent := bytes.Repeat([]byte("0123456789"), 1<<20)
	go func() {
		server.Write(sent)
		server.(halfCloser).CloseWrite()
	}()
	if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("the client read %d bytes (%v), want the %d that were sent", len(got), err, len(sent))
	}
	client.Write([]byte("last"))
	client.Close()
	if got, err := io.ReadAll(server); string(got) != "last" || err != nil {
		t.Errorf("after CloseWrite, the server read %q (%v), want \"last\"", got, err)
	}
}
