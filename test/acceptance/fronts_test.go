// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// A frontends is a running service whose HTTP and RESP ports are reachable from other hosts.
type frontends struct {
	s          *site
	http, resp string // addresses
	proc       *lab.Proc
}

const httpWord, respWord, readsWord = "token-of-the-test", "password-of-the-test", "who-may-look"

// frontClients is the service's maxclients, which also limits the connections that have not logged in.
const frontClients = 256

// startFrontends starts a service that serves HTTP and RESP with TLS and authentication.
func (s *site) startFrontends(h *lab.Host) *frontends {
	s.t.Helper()
	dir := filepath.Join(h.Dir, "words")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		s.t.Fatal(err)
	}
	ca := newAuthority(s.t)
	der, err := x509.MarshalPKCS8PrivateKey(ca.key)
	if err != nil {
		s.t.Fatal(err)
	}
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			s.t.Fatal(err)
		}
		return path
	}
	cert := file("cert.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.cert.Raw})))
	key := file("key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
	d := &frontends{s: s, http: h.Addr.String() + ":8443", resp: h.Addr.String() + ":6379"}
	d.proc = s.run(h, "groupware", "--http", d.http, "--http-token-file", file("http", httpWord), "--http-cert", cert, "--http-key", key,
		"--http-read-token-file", file("http-read", readsWord), "--resp-read-password-file", file("resp-read", readsWord),
		"--bind", h.Addr.String(), "--port", "0", "--tls-port", "6379", "--resp-map", "0=SessionCache", "--resp-password-file", file("resp", respWord),
		"--tls-cert-file", cert, "--tls-key-file", key, "--tls-auth-clients", "no",
		"--maxclients", fmt.Sprint(frontClients))
	d.proc.WaitLine("msg=started", lab.MaxWait)
	return d
}

// dial connects from a host, with TLS if secured is set.
func (d *frontends) dial(from *lab.Host, to string, secured bool) (c net.Conn) {
	d.s.t.Helper()
	var err error
	if from.Do(func() { c, err = net.Dial("tcp", to) }); err != nil {
		d.s.t.Fatal(err)
	}
	d.s.t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(time.Minute))
	if secured {
		c = tls.Client(c, &tls.Config{InsecureSkipVerify: true})
	}
	return c
}

// says writes to a new connection and returns the first line of the answer.
func (d *frontends) says(from *lab.Host, to, text string) string {
	d.s.t.Helper()
	c := d.dial(from, to, true)
	defer c.Close()
	go io.WriteString(c, text) // the server may reply before it has read everything
	line, err := bufio.NewReader(c).ReadString('\n')
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(line)
}

func request(method, path, token string, more ...string) string {
	head := method + " " + path + " HTTP/1.1\r\nHost: oxgw01\r\n"
	if token != "" {
		head += "Authorization: Bearer " + token + "\r\n"
	}
	return head + strings.Join(more, "") + "\r\n"
}

// holds returns the service's number of open files and its resident memory.
func (d *frontends) holds() (files, megabytes int) {
	d.s.t.Helper()
	list, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", d.proc.PID))
	if err != nil {
		d.s.t.Fatal(err)
	}
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", d.proc.PID))
	if err != nil {
		d.s.t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(b), "VmRSS:")
	kb, _ := strconv.Atoi(strings.Fields(rest)[0])
	return len(list), kb / 1024
}

// drip sends head and then one byte every 100 ms. The channel receives nil if the server closes the
// connection within 30 s, and an error otherwise.
func drip(c net.Conn, head string) <-chan error {
	done := make(chan error, 1)
	go func() {
		io.WriteString(c, head)
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for end := time.Now().Add(30 * time.Second); time.Now().Before(end); <-tick.C {
			if _, err := io.WriteString(c, "x"); err != nil {
				done <- nil
				return
			}
		}
		done <- errors.New("a byte at a time goes on")
	}()
	return done
}

// Idle connections, slow senders, oversized requests and wrong passwords on the HTTP and RESP ports
// use bounded files and memory, and do not block other clients.
func TestFloodedFronts(t *testing.T) {
	t.Parallel()
	s := newSite(t, lab.Options{Hosts: 3})
	d := s.startFrontends(s.Hosts[0])
	friend, evil := s.Hosts[1], s.Hosts[2]
	in := d.dial(friend, d.resp, true)
	lines := bufio.NewReader(in)
	ask := func(text, want string) {
		t.Helper()
		in.SetDeadline(time.Now().Add(lab.MaxWait))
		io.WriteString(in, text+"\r\n")
		if got, err := lines.ReadString('\n'); err != nil || strings.TrimSpace(got) != want {
			t.Errorf("%s: %q, %v, want %s", text, got, err, want)
		}
	}
	ask("AUTH "+respWord, "+OK")
	checkClients := func(what string) {
		t.Helper()
		ask("SET k "+what, "+OK")
		if got := d.says(friend, d.resp, "AUTH "+respWord+"\r\n"); got != "+OK" {
			t.Errorf("%s: a new RESP client: %s", what, got)
		}
		if got := d.says(friend, d.http, request("GET", "/v1/status", httpWord)); got != "HTTP/1.1 200 OK" {
			t.Errorf("%s: a new HTTP client: %s", what, got)
		}
	}
	checkClients("before")
	for _, x := range []struct{ to, text, want string }{ // read-only credentials cannot change data
		{d.http, request("GET", "/v1/status", readsWord), "HTTP/1.1 200 OK"},
		{d.http, request("DELETE", "/v1/regions/SessionCache/elements", readsWord), "HTTP/1.1 403 Forbidden"},
		{d.http, request("GET", "/v1/regions/MadeByNaming/elements/k", readsWord), "HTTP/1.1 404 Not Found"},
		{d.resp, "AUTH reader " + readsWord + "\r\nFLUSHALL\r\n", "+OK"},
	} {
		if got := d.says(friend, x.to, x.text); got != x.want {
			t.Errorf("%.40q: %s, want %s", x.text, got, x.want)
		}
	}
	ask("EXISTS k", ":1")
	files, megabytes := d.holds()
	part := "*3\r\n$4\r\nAUTH\r\n$15000\r\n" + strings.Repeat("x", 14_000) // an incomplete request
	for i := range 1500 {
		d.dial(evil, d.http, false)
		c := d.dial(evil, d.resp, i%50 == 0)
		if i%50 == 0 {
			io.WriteString(c, part)
		}
	}
	drips := []<-chan error{drip(d.dial(evil, d.http, true), "GET / HTTP/1.1\r\nX: "), drip(d.dial(evil, d.resp, true), "*2\r\n$4\r\nAUTH\r\n$9000\r\n"),
		drip(d.dial(evil, d.http, false), "\x16\x03\x01\x01\x00"), drip(d.dial(evil, d.resp, false), "\x16\x03\x01\x01\x00")}
	checkClients("during")
	f, m := d.holds()
	// HTTP allows 64 connections per address, and a RESP connection has two file descriptors.
	if f > files+64+2*frontClients+100 || m > megabytes+150 {
		t.Errorf("%d files and %d MB, before %d and %d", f, m, files, megabytes)
	}
	t.Logf("before: %d files, %d MB; with 3000 connections of one address: %d files, %d MB", files, megabytes, f, m)
	for i, c := range drips {
		if err := <-c; err != nil {
			t.Errorf("drip %d: %v", i, err)
		}
	}
	lab.Eventually(t, lab.MaxWait, func() error {
		if left, _ := d.holds(); left > files+20 {
			return fmt.Errorf("open files after the flood = %d, want about %d", left, files)
		}
		return nil
	})
	d.tooLarge(evil) // only now, because its login would give the flood from the same address more time
	d.guesses(evil)
	checkClients("after")
}

// tooLarge checks that oversized requests and declared lengths are rejected.
func (d *frontends) tooLarge(evil *lab.Host) {
	t := d.s.t
	t.Helper()
	const huge = "Content-Length: 1099511627776\r\n"
	for _, x := range []struct{ name, to, text, want string }{
		{"headers", d.http, request("GET", "/v1/status", httpWord, "X: "+strings.Repeat("x", 300<<10)+"\r\n"), "HTTP/1.1 431 Request Header Fields Too Large"},
		{"a path", d.http, request("GET", "/"+strings.Repeat("x", 300<<10), httpWord), "HTTP/1.1 431 Request Header Fields Too Large"},
		{"a body of who may not", d.http, request("PUT", "/v1/regions/SessionCache/elements/k", "", huge), "HTTP/1.1 401 Unauthorized"},
		{"a body", d.http, request("PUT", "/v1/regions/SessionCache/elements/k", httpWord, huge), "HTTP/1.1 413 Request Entity Too Large"},
		{"a length of who may not", d.resp, "*1\r\n$67108864\r\n", "-ERR Protocol error: unauthenticated bulk length"},
		{"many arguments of who may not", d.resp, "*1000000\r\n", "-ERR Protocol error: unauthenticated multibulk length"},
		{"a long line of who may not", d.resp, strings.Repeat("x", 100<<10), "-ERR Protocol error: too big inline request"},
	} {
		if got := d.says(evil, x.to, x.text); got != x.want {
			t.Errorf("%s: %s, want %s", x.name, got, x.want)
		}
	}
	c := d.dial(evil, d.resp, true)
	io.WriteString(c, "AUTH "+respWord+"\r\n*1\r\n$536870913\r\n")
	if got, err := io.ReadAll(c); string(got) != "+OK\r\n-ERR Protocol error: invalid bulk length\r\n" {
		t.Errorf("oversized bulk length after AUTH = %q, %v, want a protocol error", got, err)
	}
}

// guesses checks that after ten wrong passwords, even the correct password is refused from the same
// address.
func (d *frontends) guesses(evil *lab.Host) {
	t := d.s.t
	t.Helper()
	for _, f := range []struct {
		to, wrong, right, told, no string
	}{
		{d.http, request("GET", "/v1/status", "wrong"), request("GET", "/v1/status", httpWord), fmt.Sprintf("HTTP/1.1 %d %s", http.StatusTooManyRequests, http.StatusText(http.StatusTooManyRequests)), "HTTP/1.1 401 Unauthorized"},
		{d.resp, "AUTH wrong\r\n", "AUTH " + respWord + "\r\n", "-WRONGPASS too many wrong passwords from this address; try again in a minute", "-WRONGPASS invalid username-password pair or user is disabled."},
	} {
		for i := range 10 {
			if got := d.says(evil, f.to, strings.Replace(f.wrong, "wrong", fmt.Sprint("wrong", i), 1)); got != f.no {
				t.Errorf("reply to a wrong password = %s, want an authentication error", got)
			}
		}
		if got := d.says(evil, f.to, f.right); got != f.told {
			t.Errorf("reply to the correct password after ten wrong ones = %s, want a lockout", got)
		}
	}
}
