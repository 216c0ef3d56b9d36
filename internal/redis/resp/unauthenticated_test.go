// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"math/big"
	"net"
	"slices"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/respconn"
)

// ended waits until the other side has closed a connection.
func ended(t *testing.T, c *respconn.Conn) {
	t.Helper()
	if b, err := io.ReadAll(c); err != nil || len(b) > 0 {
		t.Errorf("read = %q, %v; want a closed connection", b, err)
	}
}

// At maxclients, unauthenticated connections are closed to admit new clients. Authenticated connections stay open.
func TestUnauthenticatedClientsAreDisplaced(t *testing.T) {
	s := newSite(t, 1, locked(t), withSetting("maxclients", "4"))
	var in []*respconn.Conn
	enter := func() {
		c := respconn.Dial(t, s.socks[0])
		c.Expect("OK", "AUTH", "secret")
		in = append(in, c)
	}
	enter()
	enter()
	first := respconn.Dial(t, s.socks[0])
	for range 50 {
		respconn.Dial(t, s.socks[0])
	}
	ended(t, first)
	enter()
	enter()
	if got := respconn.Dial(t, s.socks[0]).Receive(); got != "-ERR max number of clients reached" {
		t.Errorf("fifth client got %s, want the maxclients error", got)
	}
	for _, c := range in {
		c.Expect("PONG", "PING")
	}
	in[0].Expect("RESET", "RESET") // unauthenticated again, so the next client displaces it
	respconn.Dial(t, s.socks[0]).Expect("OK", "AUTH", "secret")
	ended(t, in[0])
	in[1].Expect("PONG", "PING")
}

// A pool may open many connections before it logs in on the first.
func TestBurstOfUnauthenticatedClientsIsServed(t *testing.T) {
	s := newSite(t, 1, locked(t))
	var pool []*respconn.Conn
	for range 1100 {
		pool = append(pool, respconn.Dial(t, s.socks[0]))
	}
	for _, c := range slices.Backward(pool) {
		c.Expect("OK", "AUTH", "secret")
	}
}

// At maxclients, a TLS connection is closed without an error reply. A reply would need a handshake, which a client
// that sends nothing could stall.
func TestMaxClientsWithTLS(t *testing.T) {
	m, err := keyspace.ParseMap("0=Loc")
	if err != nil {
		t.Fatal(err)
	}
	n := newSite(t, 1).nodes[0]
	f, err := resp.New(resp.Config{Map: m, Directives: map[string]cache.Setting{"maxclients": {Value: "1"}}, Open: databases.StoreOpener(node.OfNode(n))})
	if err != nil {
		t.Fatal(err)
	}
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- f.Run(ctx, tls.NewListener(raw, selfSigned(t))) }()
	secured := func() *respconn.Conn {
		c, err := tls.Dial("tcp", raw.Addr().String(), &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		c.SetDeadline(time.Now().Add(time.Minute))
		return respconn.New(t, c)
	}
	in := secured()
	in.Expect("PONG", "PING")
	silent, err := net.Dial("tcp", raw.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	silent.SetDeadline(time.Now().Add(20 * time.Second))
	if _, err := silent.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("read on a connection over the limit = %v, want EOF", err)
	}
	in.Expect("OK", "CONFIG", "SET", "maxclients", "2")
	secured().Expect("PONG", "PING")
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func selfSigned(t *testing.T) *tls.Config {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
}
