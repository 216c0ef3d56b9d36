// SPDX-License-Identifier: Apache-2.0

package tlsport

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/tlsfiles"
	"lateral/internal/testutil/certtest"
)

// A rig is a Port that requires client certificates, with a listener on loopback.
type rig struct {
	*Port
	t    *testing.T
	ln   net.Listener
	root *certtest.Cert
	log  bytes.Buffer
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, root: certtest.Issue(certtest.Spec{Name: "root"})}
	own, dir := r.issue(0), t.TempDir()
	both := certtest.Write(t, dir+"/own", own.KeyPEM()+own.PEM())
	files, err := tlsfiles.Open(tlsfiles.Config{Use: cache.TLSForClients, Cert: both, Key: both, CAFile: certtest.Write(t, dir+"/ca", r.root.PEM()), Verifies: true})
	r.check(err)
	r.Port = New(files, Options{ClientAuth: tls.RequireAndVerifyClientCert}, slog.New(slog.NewTextHandler(&r.log, nil)))
	r.ln, err = net.Listen("tcp", "127.0.0.1:0")
	r.check(err)
	t.Cleanup(func() { r.ln.Close() })
	return r
}

func (r *rig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) issue(left time.Duration) *certtest.Cert {
	return certtest.Issue(certtest.Spec{Name: "leaf", Issuer: r.root, Left: left})
}

func (r *rig) dial() net.Conn {
	conn, err := net.Dial("tcp", r.ln.Addr().String())
	r.check(err)
	r.t.Cleanup(func() { conn.Close() })
	return conn
}

// serve runs a client against the port, and returns the server's side of the finished connection.
func (r *rig) serve(client func(net.Conn)) (tls.ConnectionState, error) {
	far, done := r.dial(), make(chan struct{})
	go func() {
		defer close(done)
		defer far.Close()
		client(far)
	}()
	near, err := r.Listener(r.ln).Accept()
	r.check(err)
	secured := near.(*tls.Conn)
	err = r.Handshake(r.t.Context(), secured)
	near.Close()
	<-done
	return secured.ConnectionState(), err
}

func withTLS(config *tls.Config) func(net.Conn) {
	return func(conn net.Conn) { io.ReadAll(tls.Client(conn, config)) }
}

func TestFailedHandshakesAreExplained(t *testing.T) {
	r, other := newRig(t), certtest.Issue(certtest.Spec{Name: "other"})
	probe := r.root.Client(nil)
	probe.ServerName, probe.InsecureSkipVerify = ProbeName, true
	r.serve(withTLS(probe))
	r.serve(func(net.Conn) {})
	r.serve(func(conn net.Conn) { conn.(*net.TCPConn).SetLinger(0) }) // HAProxy's check ends with a reset
	r.serve(func(conn net.Conn) {                                     // HAProxy's check-ssl resets the connection once it has the certificate
		conn.(*net.TCPConn).SetLinger(0)
		config := r.root.Client(nil)
		config.VerifyConnection = func(tls.ConnectionState) error { return conn.Close() }
		tls.Client(conn, config).Handshake()
	})
	r.serve(func(conn net.Conn) { // HAProxy's ssl-hello-chk sends a hello for SSL 3.0
		io.WriteString(conn, "\x16\x03\x00\x00\x2d\x01\x00\x00\x29\x03\x00"+strings.Repeat("r", 32)+"\x00\x00\x02\x00\x2f\x01\x00")
		io.ReadAll(conn)
	})
	r.serve(withTLS(r.root.Client(r.issue(0))))
	if n := r.Status().FailedHandshakes; n != 0 || r.log.Len() > 0 {
		t.Fatalf("after health checks and a good client: %d failures and the log %q, want none", n, &r.log)
	}
	clients := map[string]func(net.Conn){
		"does not use TLS":             func(conn net.Conn) { io.WriteString(conn, "PING\r\n"); io.ReadAll(conn) },
		"didn't provide a certificate": withTLS(r.root.Client(nil)),
		"has expired":                  withTLS(r.root.Client(r.issue(-time.Hour))),
		"issued by CN=other":           withTLS(r.root.Client(other)),
		"may not trust":                withTLS(other.Client(nil)),
	}
	for reason, client := range clients {
		for range 3 {
			r.serve(client)
		}
		if recent := r.Status().RecentFailure; strings.Count(r.log.String(), reason) != 1 || !strings.HasPrefix(recent, "127.0.0.1: ") {
			t.Errorf("log %q and status %q, want one line with %q, and the address", &r.log, recent, reason)
		}
	}
	if got := r.Status().FailedHandshakes; got != uint64(3*len(clients)) {
		t.Errorf("failed handshakes = %d, want %d", got, 3*len(clients))
	}
}

// The status has what it takes to tell that clients refuse the certificate for its names.
func TestStatusOfTheAnnouncedName(t *testing.T) {
	r := newRig(t)
	for name, want := range map[string]bool{"127.0.0.1": true, "leaf": true, "10.0.0.1": false, "other": false} {
		r.Announce(name)
		if st := r.Status(); st.AnnouncedName != name || st.CoversName != want {
			t.Errorf("name %q is covered: %t, want %q and %t", st.AnnouncedName, st.CoversName, name, want)
		}
	}
	config := r.root.Client(nil)
	for _, name := range []string{"leaf", "other"} {
		config.ServerName = name
		r.serve(withTLS(config))
		if got, want := r.Status().RecentlyRefused, name == "other"; got != want {
			t.Errorf("after a client without a certificate that expects %q: refused = %t, want %t", name, got, want)
		}
	}
}

// In a large bundle, an authority is reported once a client depends on it, even if that client is refused.
func TestBundleReportsTheAuthoritiesInUse(t *testing.T) {
	r, expired := newRig(t), certtest.Issue(certtest.Spec{Name: "expired", Left: -time.Hour})
	bundle := r.root.PEM() + expired.PEM()
	for range 100 {
		bundle += certtest.Issue(certtest.Spec{Name: "public", Left: 900 * certtest.Day}).PEM()
	}
	certtest.Write(t, r.Files.Config().CAFile, bundle)
	r.check(r.Files.Reload())
	for _, step := range []struct {
		issuer *certtest.Cert
		want   string
	}{{certtest.Issue(certtest.Spec{Name: "expired"}), "CN=public"}, {r.root, "CN=root"}, {expired, "CN=expired"}} {
		r.serve(withTLS(r.root.Client(certtest.Issue(certtest.Spec{Name: "app", Issuer: step.issuer}))))
		list := r.Status().Certificates
		if got := list[len(list)-1].Subject; got != step.want {
			t.Errorf("the reported authority is %s, want %s", got, step.want)
		}
	}
}

func TestLogOfFailuresIsLimited(t *testing.T) {
	r := newRig(t)
	conn := r.dial()
	for i := range 1000 {
		r.failures.record(conn, fmt.Sprint("reason ", i))
	}
	if lines := strings.Count(r.log.String(), "\n"); lines < 10 || lines > 100 || len(r.failures.logged) > lines {
		t.Errorf("%d lines and %d remembered failures, want about 10 of each", lines, len(r.failures.logged))
	}
}

func TestRemovedAuthorityCannotResume(t *testing.T) {
	r := newRig(t)
	config := r.root.Client(r.issue(0))
	config.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	r.serve(withTLS(config))
	r.check(r.Files.Reload())
	if state, err := r.serve(withTLS(config)); err != nil || !state.DidResume {
		t.Fatalf("with unchanged files: error %v, resumed %t; want a resumed session", err, state.DidResume)
	}
	certtest.Write(t, r.Files.Config().CAFile, certtest.Issue(certtest.Spec{Name: "other"}).PEM())
	r.check(r.Files.Reload())
	if _, err := r.serve(withTLS(config)); err == nil {
		t.Error("the client of a removed authority is accepted")
	}
}

func TestEitherListener(t *testing.T) {
	for _, allowsPlain := range []bool{true, false} {
		r := newRig(t)
		ln := r.EitherListener(r.ln, EitherConfig{AllowsPlain: func(net.Addr) bool { return allowsPlain }, FreeSlots: func() int { return 0 }})
		io.WriteString(r.dial(), "PING\r\n")
		conn, err := ln.Accept()
		r.check(err)
		request := make([]byte, 6)
		if _, err = io.ReadFull(conn, request); (string(request) == "PING\r\n") != allowsPlain {
			t.Errorf("plain allowed: %t, but the server reads %q, %v", allowsPlain, request, err)
		}
		conn.Close()
		go withTLS(r.root.Client(r.issue(0)))(r.dial())
		conn, err = ln.Accept()
		r.check(err)
		r.check(r.Handshake(t.Context(), conn.(*tls.Conn)))
		conn.Close()
		ln.Close()
	}
}

// Silent connections do not delay others, cannot pile up, and are handed to the server when the listener closes.
func TestEitherListenerWithSilentConnections(t *testing.T) {
	r := newRig(t)
	ln := r.EitherListener(r.ln, EitherConfig{AllowsPlain: func(net.Addr) bool { return true }, FreeSlots: func() int { return 0 }})
	oldest := r.dial()
	for range minUndecided {
		r.dial()
	}
	conn, err := ln.Accept()
	r.check(err)
	defer conn.Close()
	if conn.RemoteAddr().String() != oldest.LocalAddr().String() {
		t.Errorf("accepted %v, want the oldest connection, %v", conn.RemoteAddr(), oldest.LocalAddr())
	}
	io.WriteString(oldest, "x")
	_, err = conn.Read(make([]byte, 1))
	r.check(err)
	ln.Close()
	if conn, err = ln.Accept(); err != nil {
		t.Errorf("Accept after Close = %v, want a waiting connection", err)
	}
	for ; err == nil; conn, err = ln.Accept() {
		conn.Close()
	}
	if !errors.Is(err, net.ErrClosed) {
		t.Errorf("last Accept = %v, want net.ErrClosed", err)
	}
}
