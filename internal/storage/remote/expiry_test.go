// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"bytes"
	"io"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/auxtest"
	"lateral/internal/testutil/redistest"
)

// beforeExpire inserts a request before the first PEXPIRE. CLIENT REPLY SKIP hides its reply.
type beforeExpire struct {
	server  io.Writer
	request string
	due     *atomic.Bool
}

func (b beforeExpire) Write(p []byte) (int, error) {
	at := bytes.Index(p, []byte("*3\r\n$7\r\nPEXPIRE"))
	if at < 0 || !b.due.Swap(false) {
		return b.server.Write(p)
	}
	_, err := io.WriteString(b.server, string(p[:at])+"CLIENT REPLY SKIP\r\n"+b.request+"\r\n"+string(p[at:]))
	return len(p), err
}

func TestKeyExpiresDuringItsWrite(t *testing.T) {
	server := redistest.Start(t)
	var due atomic.Bool
	proxy := newFilter(t, server.Addr(), func(to io.Writer) io.Writer { return beforeExpire{to, "DEL lateral:" + auxtest.Region + ":k", &due} })
	r := run(t, quick(proxy.Addr().String()), false).works()
	due.Store(true)
	r.put("k", "v")
	r.flush()
	if got := r.get("k"); got != "v" || due.Load() {
		t.Errorf("value = %q, DEL still pending = %v; want v, false", got, due.Load())
	}
}

func TestExpiredVersionLeavesTimeForANewerOne(t *testing.T) {
	r := run(t, quick(redistest.Start(t).Addr()), false).works()
	cl, err := r.s.dataClient()
	if err != nil {
		t.Fatal(err)
	}
	ended := cache.Element{Key: "k", Attr: &cache.Attributes{MaxLife: time.Millisecond}, Stamp: cache.StampAt(1000, 1)}
	command := r.expireCommand(cl, "k", &ended, 5000)
	if ms, _ := strconv.Atoi(command.Commands()[2]); ms < 1000 {
		t.Errorf("TTL on the server = %d ms, want at least 1000", ms)
	}
}
