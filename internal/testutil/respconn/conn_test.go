// SPDX-License-Identifier: Apache-2.0

package respconn

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"
)

func TestDeadlineCountsFromTheLastRequest(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	past := time.Unix(1, 0)
	c := Dial(t, listener.Addr().String())
	c.Conn.SetDeadline(past)
	c.Send("PING")

	c.SetDeadline(past)
	_, err = c.Write([]byte("PING\r\n"))
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a write after the test's own deadline: %v", err)
	}
}
