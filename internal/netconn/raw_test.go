// SPDX-License-Identifier: Apache-2.0

package netconn

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"
)

func TestRawKeepsBytesAndErrors(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Skip(err)
	}
	defer ln.Close()
	from, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	to, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	r, _ := Raw(to)
	_, w := Raw(from)
	to.SetReadDeadline(time.Now())
	if _, err := r.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("after the deadline: %v", err)
	}
	to.SetReadDeadline(time.Time{})
	sent, afterClose := make([]byte, 8<<20), make(chan error)
	rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		w.WriteBuffers(net.Buffers{nil, sent[:5], sent[5 : 7<<20], nil, sent[7<<20:]})
		from.Close()
		_, err := w.WriteBuffers(net.Buffers{sent})
		afterClose <- err
	}()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes, or others: %v", len(got), len(sent), err)
	}
	if err := <-afterClose; !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}
