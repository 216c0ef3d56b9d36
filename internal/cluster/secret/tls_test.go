// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A guard performs the handshake for either end of a link. Ring and PKI implement it.
type guard interface {
	Client(context.Context, net.Conn) (net.Conn, error)
	Server(context.Context, net.Conn) (net.Conn, error)
}

// pair connects two sockets on loopback.
func pair(t *testing.T) (a, b net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if a, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if b, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close(); b.Close() })
	return a, b
}

// tryHandshake connects a dialler to a listener, and returns both connections and errors. It also
// sends a message, because a TLS 1.3 client may see a rejection only on its first read.
func tryHandshake(t *testing.T, dialler, listener guard) (c, s net.Conn, cerr, serr error) {
	t.Helper()
	a, b := pair(t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if s, serr = listener.Server(t.Context(), b); serr != nil {
			b.Close()
			return
		}
		_, serr = s.Write([]byte("hello"))
	}()
	c, cerr = dialler.Client(t.Context(), a)
	if cerr == nil {
		_, cerr = io.ReadFull(c, make([]byte, 5))
	} else {
		a.Close()
	}
	<-done
	return c, s, cerr, serr
}

// A handshake succeeds between nodes with the same secret, and at every stage of a secret rotation.
func TestLink(t *testing.T) {
	old, next := New(), New()
	for _, lists := range [][2][]Secret{{{old}, {old}}, {{old, next}, {old}}, {{old}, {old, next}}, {{next, old}, {old, next}}, {{old, next}, {next, old}}, {{next}, {next, old}}, {{next, old}, {next}}} {
		_, _, cerr, serr := tryHandshake(t, NewRing(nil, lists[0]...), NewRing(nil, lists[1]...))
		if cerr != nil || serr != nil {
			t.Errorf("handshake with secrets %v: client %v, server %v; want success", lists, cerr, serr)
		}
	}
}

// BenchmarkLink measures a handshake, for both sides together.
func BenchmarkLink(b *testing.B) {
	r := NewRing(nil, New())
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer ln.Close()
	for b.Loop() {
		done := make(chan error, 1)
		go func() {
			c, err := ln.Accept()
			if err == nil {
				defer c.Close()
				_, err = r.Server(b.Context(), c)
			}
			done <- err
		}()
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			b.Fatal(err)
		}
		if _, err = r.Client(b.Context(), c); err != nil {
			b.Fatal(err)
		}
		if err := <-done; err != nil {
			b.Fatal(err)
		}
		c.Close()
	}
}

// Handshakes with a wrong secret, certificate or protocol fail with an error that gives the cause. A clock
// difference does not fail a handshake.
func TestRefusals(t *testing.T) {
	ours, theirs := New(), New()
	late := func() time.Time { return time.Now().Add(72 * time.Hour) }
	forged := newAuthority(theirs)
	claimed := *forged.cert
	claimed.RawSubject, claimed.Subject.CommonName = nil, authorityName+ours.Fingerprint()
	forged.cert = &claimed
	// This dialler skips verification, so that the handshake reaches the listener's check of the
	// client certificate.
	shows := func(c *tls.Certificate) guard {
		return clientOf(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}, ServerName: ours.Fingerprint() + serverSuffix, Certificates: []tls.Certificate{*c}})
	}
	for _, c := range []struct {
		name              string
		dialler, listener guard
		cerr, serr        string
	}{
		{"another secret", NewRing(nil, theirs), NewRing(nil, ours), "it uses another secret, fingerprint " + ours.Fingerprint(), "it uses another secret, fingerprint " + theirs.Fingerprint()},
		{"a secret that the listener does not know yet", NewRing(nil, theirs, ours), NewRing(nil, ours), "does not accept this host's certificate", "it uses another secret, fingerprint " + theirs.Fingerprint()},
		{"clocks that differ", NewRing(nil, ours), NewRing(late, ours), "", ""},
		{"a forged authority", shows(forged.issue()), NewRing(nil, ours), "bad certificate", "forged"},
		{"a good certificate shown so", shows(newAuthority(ours).issue()), NewRing(nil, ours), "", ""},
		{"no certificate", clientOf(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}}), NewRing(nil, ours), "", "didn't provide a certificate"},
		{"TLS 1.2", clientOf(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}, MaxVersion: tls.VersionTLS12}), NewRing(nil, ours), "protocol version", "does not offer TLS 1.3"},
		{"another protocol", clientOf(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}), NewRing(nil, ours), "application protocol", "application protocol"},
		{"no TLS", NewRing(nil, ours), plain{}, "it answers without TLS: that host has no cluster secret", ""},
	} {
		_, _, cerr, serr := tryHandshake(t, c.dialler, c.listener)
		if c.cerr == "" && c.serr == "" && (cerr != nil || serr != nil) {
			t.Errorf("%s: client %v, server %v; want success", c.name, cerr, serr)
		}
		if c.cerr != "" && (cerr == nil || !strings.Contains(cerr.Error(), c.cerr)) {
			t.Errorf("%s: client error = %v, want %q", c.name, cerr, c.cerr)
		}
		if c.serr != "" && (serr == nil || !strings.Contains(serr.Error(), c.serr)) {
			t.Errorf("%s: server error = %v, want %q", c.name, serr, c.serr)
		}
	}
}

// plain answers without TLS.
type plain struct{}

func (plain) Client(_ context.Context, c net.Conn) (net.Conn, error) { return c, nil }
func (plain) Server(_ context.Context, c net.Conn) (net.Conn, error) {
	_, err := c.Write([]byte("LTR1 in the clear"))
	return c, err
}

// clientOf returns a guard that dials with an arbitrary TLS configuration.
func clientOf(c *tls.Config) guard { return foreign{c} }

type foreign struct{ cfg *tls.Config }

func (f foreign) Client(ctx context.Context, c net.Conn) (net.Conn, error) {
	t := tls.Client(c, f.cfg)
	return t, t.HandshakeContext(ctx)
}
func (f foreign) Server(context.Context, net.Conn) (net.Conn, error) { panic("not used") }

// The certificate that an unauthenticated client sees reveals no host name or address.
func TestCertificateRevealsNoHost(t *testing.T) {
	s := New()
	var shown *x509.Certificate
	tryHandshake(t, clientOf(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}, VerifyPeerCertificate: func(raw [][]byte, _ [][]*x509.Certificate) (err error) {
		shown, err = x509.ParseCertificate(raw[0])
		return err
	}}), NewRing(nil, s))
	host, _ := os.Hostname()
	if got := shown.Subject.String() + shown.Issuer.String(); got != "CN=lateral nodeCN=lateral secret "+s.Fingerprint() || len(shown.DNSNames)+len(shown.IPAddresses) > 0 || strings.Contains(got, host) {
		t.Errorf("subject and issuer = %s, want only generic names and the fingerprint, and no SANs", got)
	}
	if shown.NotBefore.Unix() != 0 || shown.NotAfter.Year() != 9999 {
		t.Errorf("certificate is valid from %v to %v, want 1970 to 9999", shown.NotBefore, shown.NotAfter)
	}
}

// TestRotation replaces the secret step by step on both ends of a link: the link stays until
// the secret that authenticated it is removed.
func TestRotation(t *testing.T) {
	dir := t.TempDir()
	old, next := New(), New()
	files := [2]string{filepath.Join(dir, "a"), filepath.Join(dir, "b")}
	var rings [2]*Ring
	for i, f := range files {
		if err := os.WriteFile(f, []byte(Text([]Secret{old}, day)), 0o600); err != nil {
			t.Fatal(err)
		}
		r, err := OpenRing(f, nil)
		if err != nil {
			t.Fatal(err)
		}
		rings[i] = r
	}
	c, s, cerr, serr := tryHandshake(t, rings[0], rings[1])
	if cerr != nil || serr != nil {
		t.Fatalf("first handshake: client %v, server %v", cerr, serr)
	}
	for _, step := range [][]Secret{{old, next}, {next, old}} {
		for i, f := range files {
			if err := Replace(f, step, day); err != nil {
				t.Fatal(err)
			}
			if changed, err := rings[i].Reload(); !changed || err != nil {
				t.Fatalf("Reload = %v, %v; want true, nil", changed, err)
			}
			if _, _, cerr, serr := tryHandshake(t, rings[0], rings[1]); cerr != nil || serr != nil {
				t.Fatalf("handshake during rotation: client %v, server %v", cerr, serr)
			}
			if _, err := s.Write([]byte("still")); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(c, make([]byte, 5)); err != nil {
				t.Fatal(err)
			}
		}
	}
	// An invalid file changes nothing.
	if err := os.Chmod(files[0], 0o644); err != nil {
		t.Fatal(err)
	}
	if changed, err := rings[0].Reload(); changed || err == nil || len(rings[0].Fingerprints()) != 2 {
		t.Errorf("Reload of a world-readable file = %v, %v; want an error and unchanged secrets", changed, err)
	}
	if err := Replace(files[0], []Secret{next}, day); err != nil {
		t.Fatal(err)
	}
	if changed, err := rings[0].Reload(); !changed || err != nil {
		t.Fatalf("Reload = %v, %v; want true, nil", changed, err)
	}
	s.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := s.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the link is still open after its secret was removed")
	}
	if _, _, cerr, serr := tryHandshake(t, rings[0], rings[1]); cerr != nil || serr != nil {
		t.Errorf("handshake with the new secret: client %v, server %v", cerr, serr)
	}
	if _, _, cerr, _ := tryHandshake(t, rings[0], NewRing(nil, old)); cerr == nil {
		t.Error("a handshake with the removed secret succeeded")
	}
}

// A PKI links only peers with suitable certificates from its CA, rejects files with unsafe
// permissions, and picks up new files on Reload.
func TestPKI(t *testing.T) {
	dir := t.TempDir()
	ca, foreignCA := newCA(t), newCA(t)
	open := func(a *testCA, trust *testCA, uses ...x509.ExtKeyUsage) (*PKI, error) {
		d, err := os.MkdirTemp(dir, "")
		if err != nil {
			t.Fatal(err)
		}
		a.write(t, d, trust, uses...)
		return OpenPKI(filepath.Join(d, "cert"), filepath.Join(d, "key"), filepath.Join(d, "ca"), nil)
	}
	both := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
	a, err := open(ca, ca, both...)
	if err != nil {
		t.Fatal(err)
	}
	b, err := open(ca, ca, both...)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, cerr, serr := tryHandshake(t, a, b); cerr != nil || serr != nil {
		t.Errorf("handshake with a shared CA: client %v, server %v", cerr, serr)
	}
	stranger, err := open(foreignCA, foreignCA, both...)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, cerr, serr := tryHandshake(t, stranger, b); cerr == nil || serr == nil {
		t.Errorf("handshake with different CAs: client %v, server %v; want two errors", cerr, serr)
	}
	if _, _, cerr, _ := tryHandshake(t, NewRing(nil, New()), b); cerr == nil || !strings.Contains(cerr.Error(), "it has CertFile") {
		t.Errorf("dialling a PKI with a secret = %v, want an error that mentions CertFile", cerr)
	}
	if _, err := open(ca, ca, x509.ExtKeyUsageServerAuth); err == nil || !strings.Contains(err.Error(), "clientAuth and serverAuth") {
		t.Errorf("OpenPKI with a server-only certificate = %v, want an error about clientAuth", err)
	}
	serving := t.TempDir() // for a server-only certificate from the same CA, such as a web server's
	ca.write(t, serving, ca, x509.ExtKeyUsageServerAuth)
	web, err := tls.LoadX509KeyPair(filepath.Join(serving, "cert"), filepath.Join(serving, "key"))
	if err != nil {
		t.Fatal(err)
	}
	if _, _, _, serr := tryHandshake(t, clientOf(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{protocol}, Certificates: []tls.Certificate{web}}), b); serr == nil || !strings.Contains(serr.Error(), "cannot be accepted") {
		t.Errorf("server error for a client with a server-only certificate = %v, want 'cannot be accepted'", serr)
	}
	if _, err := open(ca, foreignCA, both...); err == nil {
		t.Error("OpenPKI accepted a certificate that CAFile did not issue")
	}
	if err := os.Chmod(b.files.Config().Key, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := b.files.Reload(); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("Reload with a world-readable key = %v, want a chmod command", err)
	}
	if err := os.Chmod(b.files.Config().Key, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, mode := range []os.FileMode{0o620, 0o602, 0o666} {
		if err := os.Chmod(b.files.Config().CAFile, mode); err != nil {
			t.Fatal(err)
		}
		if err := b.files.Reload(); !errors.Is(err, ErrWritable) || !strings.Contains(err.Error(), "chmod go-w "+b.files.Config().CAFile) {
			t.Errorf("Reload with CAFile mode %o = %v, want ErrWritable with a chmod command", mode, err)
		}
	}
	if err := os.Chmod(b.files.Config().CAFile, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := b.files.Reload(); err != nil {
		t.Errorf("Reload with a world-readable CAFile = %v, want nil", err)
	}
	if os.Geteuid() == 0 {
		if err := os.Chown(b.files.Config().CAFile, 4711, 4711); err != nil {
			t.Fatal(err)
		}
		if err := b.files.Reload(); !errors.Is(err, ErrWritable) {
			t.Errorf("Reload with another user's CAFile = %v, want ErrWritable", err)
		}
	}
	// After the CA is replaced, new links are verified against the new CA.
	foreignCA.write(t, filepath.Dir(b.files.Config().Cert), foreignCA, both...)
	if err := b.files.Reload(); err != nil {
		t.Fatal(err)
	}
	if _, _, cerr, serr := tryHandshake(t, stranger, b); cerr != nil || serr != nil {
		t.Errorf("handshake after replacing the CA: client %v, server %v", cerr, serr)
	}
}

// Both sides report whose certificate has expired, whichever dials.
func TestExpiredPKI(t *testing.T) {
	ca, now := newCA(t), time.Now()
	var nodes [2]*PKI
	for i, life := range []time.Duration{3 * time.Hour, time.Hour} {
		d := t.TempDir()
		ca.writeUntil(t, now.Add(life), d, ca, x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth)
		p, err := OpenPKI(filepath.Join(d, "cert"), filepath.Join(d, "key"), filepath.Join(d, "ca"), func() time.Time { return now })
		if err != nil {
			t.Fatal(err)
		}
		nodes[i] = p
	}
	good, late := nodes[0], nodes[1]
	if _, _, cerr, serr := tryHandshake(t, good, late); cerr != nil || serr != nil {
		t.Fatalf("handshake before expiry: client %v, server %v", cerr, serr)
	}
	now = now.Add(2 * time.Hour)
	own := "this host's certificate has expired, it was good until " + late.files.Current().Certificate.Leaf.NotAfter.UTC().Format(time.RFC3339)
	const its = "it has expired, or the clocks differ"
	if _, _, cerr, serr := tryHandshake(t, good, late); cerr == nil || !strings.Contains(cerr.Error(), its) || serr == nil || !strings.Contains(serr.Error(), own) {
		t.Errorf("expired server: client %v, server %v; want %q and %q", cerr, serr, its, own)
	}
	if _, _, cerr, serr := tryHandshake(t, late, good); cerr == nil || !strings.Contains(cerr.Error(), own) || serr == nil || !strings.Contains(serr.Error(), its) {
		t.Errorf("expired client: client %v, server %v; want %q and %q", cerr, serr, own, its)
	}
	if err := late.files.Reload(); err == nil || !strings.Contains(err.Error(), its) {
		t.Errorf("Reload of an expired certificate = %v, want %q", err, its)
	}
}

// A testCA is a certificate authority that issues node certificates.
type testCA struct {
	cert *x509.Certificate
	key  ed25519.PrivateKey
}

func newCA(t *testing.T) *testCA {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tpl := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test CA"}, NotBefore: time.Now().Add(-time.Hour),
		NotAfter: time.Now().Add(4 * time.Hour), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	return &testCA{sign(tpl, tpl, public, key), key}
}

// write issues a certificate that is valid for an hour, and writes the files cert, key and ca to dir.
// The ca file holds trust's certificate.
func (a *testCA) write(t *testing.T, dir string, trust *testCA, uses ...x509.ExtKeyUsage) {
	t.Helper()
	a.writeUntil(t, time.Now().Add(time.Hour), dir, trust, uses...)
}

func (a *testCA) writeUntil(t *testing.T, until time.Time, dir string, trust *testCA, uses ...x509.ExtKeyUsage) {
	t.Helper()
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := sign(&x509.Certificate{SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "node"}, NotBefore: time.Now().Add(-time.Hour),
		NotAfter: until, ExtKeyUsage: uses}, a.cert, public, a.key)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for name, block := range map[string]*pem.Block{"cert": {Type: "CERTIFICATE", Bytes: c.Raw}, "key": {Type: "PRIVATE KEY", Bytes: der}, "ca": {Type: "CERTIFICATE", Bytes: trust.cert.Raw}} {
		os.Remove(filepath.Join(dir, name))
		if err := os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
