// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/secret"
)

func doorOf(t *testing.T, all, reads string) *secret.Door {
	t.Helper()
	var files [2]string
	for i, word := range []string{all, reads} {
		files[i] = filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(files[i], []byte(word), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d, err := secret.OpenDoor(files[0], files[1], nil)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// Over TCP, the read-only bearer token permits reads, and the full token also permits writes. Repeated wrong tokens are rate-limited.
func TestTokenAuthentication(t *testing.T) {
	n := newNode()
	f := n.front()
	f.Dashboard = &Dashboard{Look: func(context.Context) View { return View{} }, Writes: func(*http.Request) bool { return true }}
	h := f.routes().tcpHandler(Entrance{Door: doorOf(t, "all", "reads")})
	for _, x := range []struct {
		method, path, token string
		want                int
	}{
		{"GET", "/v1/status", "", 401},
		{"GET", "/metrics", "", 401},
		{"GET", "/readyz", "", 401},
		{"GET", "/nothing", "", 401},
		{"GET", "/dashboard/keys?region=User", "", 401},
		{"GET", "/dashboard/events", "", 401},
		{"POST", "/dashboard/", "", 401},
		{"PUT", "/v1/regions/User/elements/k", "", 401},
		{"GET", "/healthz", "", 200},
		{"GET", "/", "", 303},
		{"GET", "/dashboard/", "", 200},
		{"GET", "/dashboard/ask.js", "", 200},
		{"GET", "/v1/status", "Bearer all", 200},
		{"GET", "/v1/status", "Bearer reads", 200},
		{"HEAD", "/v1/status", "Bearer reads", 200},
		{"GET", "/v1/regions/User/keys", "Bearer reads", 200},
		{"GET", "/v1/regions/New/keys", "Bearer reads", 404}, // a reader must not create a region
		{"GET", "/v1/regions/New/elements/k", "Bearer reads", 404},
		{"GET", "/v1/regions/New/keys", "Bearer all", 200},
		{"GET", "/v1/status", "Bearer wrong", 401},
		{"GET", "/v1/status", "Bearer", 401},
		{"GET", "/v1/status", "all", 401},
		{"GET", "/v1/status", "Basic all", 401},
		{"PUT", "/v1/regions/User/elements/k", "Bearer all", 200},
		{"PUT", "/v1/regions/User/elements/k", "Bearer reads", 403},
		{"DELETE", "/v1/regions/User/elements", "Bearer reads", 403},
		{"POST", "/v1/regions/User/take/k", "Bearer reads", 403},
		{"POST", "/v1/verify", "Bearer reads", 403},
		{"POST", "/dashboard/act", "Bearer reads", 403},
		{"GET", "/debug/pprof/", "Bearer all", 400}, // profiles are served only on the Unix socket
	} {
		r := httptest.NewRequest(x.method, x.path, nil)
		r.Host = "oxgw01.example.com"
		if x.token != "" {
			r.Header.Set("Authorization", x.token)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != x.want {
			t.Errorf("%s %s with %q: %d, want %d: %s", x.method, x.path, x.token, w.Code, x.want, w.Body)
		}
		if refused := x.want == 401; refused && (w.Header().Get("WWW-Authenticate") != "Bearer" || w.Header().Get("Connection") != "close" || !strings.Contains(w.Body.String(), `"do":`)) {
			t.Errorf("%s %s is refused with %v %s, want WWW-Authenticate: Bearer, Connection: close and advice", x.method, x.path, w.Header(), w.Body)
		}
	}
	cross := httptest.NewRequest("PUT", "/v1/regions/User/elements/k", nil)
	cross.Header.Set("Authorization", "Bearer all")
	cross.Header.Set("Sec-Fetch-Site", "cross-site")
	w := httptest.NewRecorder()
	if h.ServeHTTP(w, cross); w.Code != 403 {
		t.Errorf("cross-site PUT = %d, want 403", w.Code)
	}
	guess := httptest.NewRequest("GET", "/v1/status", nil)
	guess.RemoteAddr = "10.0.0.9:1"
	guess.Header.Set("Authorization", "Bearer wrong")
	for w = httptest.NewRecorder(); w.Code != 429; w = httptest.NewRecorder() {
		guess.Header.Set("Authorization", guess.Header.Get("Authorization")+"x")
		if h.ServeHTTP(w, guess); w.Code != 401 && w.Code != 429 {
			t.Fatalf("status for a wrong token = %d, want 401 or 429", w.Code)
		}
		if w.Code == 429 {
			break
		}
	}
	guess.Header.Set("Authorization", "Bearer all")
	w = httptest.NewRecorder()
	if h.ServeHTTP(w, guess); w.Code != 429 || w.Header().Get("Retry-After") == "" {
		t.Errorf("status for the right token after too many wrong ones = %d, want 429 with Retry-After", w.Code)
	}
}

// The dashboard offers no actions to a client with the read-only token.
func TestReadOnlyTokenDisablesActions(t *testing.T) {
	f := newNode().front()
	f.Dashboard = &Dashboard{Writes: func(*http.Request) bool { return true }}
	b := &dashboardHandler{f.Dashboard, f}
	for token, want := range map[string]bool{"all": true, "reads": false} {
		var got bool
		h := http.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { got = b.mayWrite(r) }))
		r := httptest.NewRequest("GET", "/x", nil)
		r.Header.Set("Authorization", "Bearer "+token)
		requireToken(doorOf(t, "all", "reads"), h, h).ServeHTTP(httptest.NewRecorder(), r)
		if got != want {
			t.Errorf("mayWrite with token %q = %v, want %v", token, got, want)
		}
	}
}

// A listener without a token accepts only local Host headers, to prevent DNS rebinding.
func TestTokenlessListenerNeedsLocalHost(t *testing.T) {
	h := newNode().front().routes().tcpHandler(Entrance{})
	for host, want := range map[string]int{"127.0.0.1:8080": 200, "localhost:8080": 200, "[::1]:8080": 200, "evil.example.com": 421, "10.0.0.7": 421} {
		r := httptest.NewRequest("GET", "/v1/status", nil)
		r.Host = host
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != want {
			t.Errorf("%s: %d, want %d", host, w.Code, want)
		}
	}
}

// With a certificate, ServeTCP serves HTTPS and rejects plain HTTP and TLS 1.1.
func TestServeTCP(t *testing.T) {
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	certFile, keyFile, pool := selfSigned(t)
	cert, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() {
		ended <- newNode().front().ServeTCP(ctx, raw, Entrance{Door: doorOf(t, "all", "reads"), TLS: &tls.Config{Certificates: []tls.Certificate{cert}}}, nil)
	}()
	tr := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}}
	c := &http.Client{Transport: tr}
	url := raw.Addr().String()
	ask := func() (int, error) {
		r, _ := http.NewRequest("GET", "https://"+url+"/v1/status", nil)
		r.Header.Set("Authorization", "Bearer reads")
		res, err := c.Do(r)
		if err != nil {
			return 0, err
		}
		defer res.Body.Close()
		io.Copy(io.Discard, res.Body)
		return res.StatusCode, nil
	}
	if code, err := ask(); code != 200 {
		t.Errorf("GET over HTTPS = %d, %v; want 200", code, err)
	}
	if res, err := http.Get("http://" + url + "/healthz"); err == nil {
		if res.Body.Close(); res.StatusCode != http.StatusBadRequest {
			t.Errorf("plain HTTP on the TLS port = %d, want 400", res.StatusCode)
		}
	}
	tr.CloseIdleConnections()
	if _, err := tls.Dial("tcp", url, &tls.Config{RootCAs: pool, MaxVersion: tls.VersionTLS11}); err == nil {
		t.Error("a TLS 1.1 handshake succeeded")
	}
	http.DefaultClient.CloseIdleConnections()
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// At a connection limit, the listener closes the oldest unauthenticated connection and keeps
// authenticated ones. The limit per address does not affect other addresses.
func TestLimit(t *testing.T) {
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	ln := newLimitListener(raw, 3, 2)
	dial := func() (out net.Conn, in *limitedConn) {
		out, err := net.Dial("tcp", raw.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { out.Close() })
		c, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		return out, c.(*limitedConn)
	}
	other := &limitedConn{Conn: absent{}, listener: ln}
	ln.conns.Add(other, netconn.IP("10.0.0.1:1"), ln.limits)
	_, a := dial()
	out, b := dial()
	markAuthenticated((&http.Request{}).WithContext(withConn(t.Context(), a)))
	_, c := dial() // displaces the unauthenticated connection b
	out.SetReadDeadline(time.Now().Add(20 * time.Second))
	if _, err := out.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
		t.Errorf("Read on the displaced connection = %v, want it closed", err)
	}
	if ln.conns.Len() != 3 || ln.conns.Oldest() != other {
		t.Error("the connection of another address was closed")
	}
	markAuthenticated((&http.Request{}).WithContext(withConn(t.Context(), c)))
	if next := (&limitedConn{Conn: absent{}, listener: ln}); ln.conns.Add(next, netconn.RemoteIP(a), ln.limits) != next {
		t.Error("an authenticated connection was closed")
	}
	third := &limitedConn{Conn: absent{}, listener: ln}
	if ln.conns.Add(third, netconn.IP("10.0.0.2:1"), ln.limits) != other {
		t.Error("an older unauthenticated connection blocks a newer one")
	}
	for _, x := range []*limitedConn{a, b, c, third, third} {
		x.Close()
	}
	if ln.conns.Len() != 0 {
		t.Errorf("%d connections are counted after closing all, want 0", ln.conns.Len())
	}
}

// absent is a dummy connection.
type absent struct{ net.Conn }

func (absent) Close() error { return nil }

// selfSigned makes the files of a certificate for 127.0.0.1.
func selfSigned(t *testing.T) (cert, key string, pool *x509.CertPool) {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tpl := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, tpl, tpl, k.Public(), k)
	if err != nil {
		t.Fatal(err)
	}
	b, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		t.Fatal(err)
	}
	cert, key = filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	os.WriteFile(cert, text, 0o600)
	os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: b}), 0o600)
	pool = x509.NewCertPool()
	pool.AppendCertsFromPEM(text)
	return cert, key, pool
}

// A latePassword is required from its second check on.
type latePassword struct {
	tokenChecker
	checks int
}

func (p *latePassword) IsRequired() bool {
	p.checks++
	return p.checks > 1
}

// A host that learns the cluster's password while a request waits for the keys must not answer it.
func TestPasswordAbortsAnOpenResponse(t *testing.T) {
	w := httptest.NewRecorder()
	defer func() {
		if got := recover(); got != http.ErrAbortHandler || w.Body.Len() > 0 {
			t.Errorf("the handler ended with %v after sending %q, want an abort and no body", got, w.Body)
		}
	}()
	h := newNode().front().routes().tcpHandler(Entrance{Password: new(latePassword)})
	h.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/v1/status", nil))
}
