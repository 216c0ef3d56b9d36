// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

// An authority is a private CA that signs node certificates.
type authority struct {
	t    *testing.T
	cert *x509.Certificate
	key  ed25519.PrivateKey
}

func newAuthority(t *testing.T) *authority {
	a := &authority{t: t}
	a.cert = &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "authority of a test"}, NotBefore: time.Now().Add(-time.Hour),
		NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	var public ed25519.PublicKey
	public, a.key = a.pair()
	a.cert = a.sign(a.cert, public)
	return a
}

func (a *authority) pair() (ed25519.PublicKey, ed25519.PrivateKey) {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	return public, key
}

func (a *authority) sign(c *x509.Certificate, public any) *x509.Certificate {
	der, err := x509.CreateCertificate(rand.Reader, c, a.cert, public, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	if c, err = x509.ParseCertificate(der); err != nil {
		a.t.Fatal(err)
	}
	return c
}

// give writes a host's private key, the CA certificate, and a node certificate that expires at until.
func (a *authority) give(h *lab.Host, until time.Time) {
	a.t.Helper()
	public, key := a.pair()
	c := a.sign(&x509.Certificate{SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "node"}, NotBefore: time.Now().Add(-time.Minute), NotAfter: until,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}}, public)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		a.t.Fatal(err)
	}
	dir := filepath.Join(h.Dir, "etc")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		a.t.Fatal(err)
	}
	for _, f := range []struct {
		name, kind string
		bytes      []byte
	}{{"node.key", "PRIVATE KEY", der}, {"ca.pem", "CERTIFICATE", a.cert.Raw}, {"node.pem", "CERTIFICATE", c.Raw}} {
		path := filepath.Join(dir, f.name)
		if err := os.WriteFile(path+".new", pem.EncodeToMemory(&pem.Block{Type: f.kind, Bytes: f.bytes}), 0o600); err != nil {
			a.t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			a.t.Fatal(err)
		}
	}
}

// A node with an expired certificate keeps its links but cannot open new ones. Both sides report the
// cause, also in lateral doctor, and a new certificate restores the mesh.
func TestExpiredCertificate(t *testing.T) {
	t.Parallel()
	s := newSite(t, lab.Options{Hosts: 3})
	s.edit = func(_, text string) string {
		return text + perAuxiliary(text, "CertFile=../node.pem", "KeyFile=../node.key", "CAFile=../ca.pem")
	}
	ca := newAuthority(t)
	one, late := s.Hosts[0], s.Hosts[2]
	ca.give(one, time.Now().Add(time.Hour))
	ca.give(s.Hosts[1], time.Now().Add(time.Hour))
	first := s.run(one, "groupware")
	s.run(s.Hosts[1], "groupware")
	s.whole(2, s.Hosts[:2]...)
	s.runExpiring(ca, late).WaitLine("ClusterSecretFile", lab.MaxWait)
	s.whole(3, s.Hosts...)
	s.awaitCode(late, "mesh", "certificate-expired")
	s.eventually(late, "keeps its links", func(st cache.MeshStatus) bool { return st.Complete })
	first.Kill()
	s.run(one, "groupware").WaitLine("msg=started", lab.MaxWait)
	s.awaitCode(one, "mesh", "strangers", late.Addr.String(), "expired")
	s.awaitCode(late, "mesh", "strangers", one.Addr.String(), "expired")
	s.awaitCode(one, "doctor", "strangers", late.Addr.String(), "expired")
	s.doctor(late, s.files(late, "groupware"), func(out string, code int) bool {
		return code == 2 && strings.Contains(out, "node.pem: no peer would accept it") && strings.Contains(out, "it has expired")
	})
	st, _ := s.mesh(one)
	if st.Complete {
		t.Error("the mesh is reported complete despite the expired certificate")
	}
	if joined(st, one, late) {
		t.Errorf("links = %+v, want none to the host with the expired certificate", st.Links)
	}
	ca.give(late, time.Now().Add(time.Hour))
	s.whole(3, s.Hosts...)
}

// runExpiring starts a service with a short-lived certificate, and waits until the service is linked
// and warns about the expiry. On a slow machine it retries with a longer validity.
func (s *site) runExpiring(ca *authority, h *lab.Host) *lab.Proc {
	s.t.Helper()
	for life := 10 * time.Second; ; life *= 2 {
		ca.give(h, time.Now().Add(life))
		p := s.run(h, "groupware")
		out, code := s.lateral(h, "mesh", "--json", "--wait", life.String(), "--nodes", fmt.Sprint(len(s.Hosts)))
		if code == 0 && process.HasCode(out, "certificate") {
			return p
		}
		if 2*life > lab.MaxWait {
			s.t.Fatalf("with a certificate for %v: exit %d\n%s", life, code, out)
		}
		if errors.Is(p.Wait(time.Millisecond), lab.ErrRunning) {
			p.Kill()
		}
	}
}

// joined reports whether a mesh has a link between two hosts.
func joined(st cache.MeshStatus, a, b *lab.Host) bool {
	return slices.ContainsFunc(st.Links, func(l cache.LinkStatus) bool {
		ends := []string{l.From.Host, l.To.Host}
		return slices.Contains(ends, a.Name) && slices.Contains(ends, b.Name)
	})
}

// Authentication by cluster secret does not depend on the clock. Cache nodes whose clocks differ by
// days are rejected by MaxClockSkew instead, and both report that reason.
func TestClockOffByDays(t *testing.T) {
	t.Parallel()
	for _, off := range []time.Duration{-72 * time.Hour, 72 * time.Hour} {
		s := newSite(t, lab.Options{Hosts: 2})
		s.edit = func(_, text string) string {
			return text + perAuxiliary(text, strings.TrimSpace(secretLine), "UdpDiscoveryEnabled=false", "TcpServers=10.77.0.1:57462,10.77.0.2:57462")
		}
		k := secret.New()
		for _, h := range s.Hosts {
			s.give(h, k)
		}
		s.run(s.Hosts[0], "groupware").WaitLine("msg=started", lab.MaxWait)
		off2 := s.Hosts[1]
		cmd := exec.Command(os.Args[0], "groupware", s.runtimeDir(off2), s.files(off2, "groupware")[1])
		cmd.Env = append(os.Environ(), clockOff+"="+off.String())
		p, err := off2.StartCmd(cmd)
		if err != nil {
			t.Fatal(err)
		}
		p.WaitLine(k.Fingerprint(), lab.MaxWait)
		for _, h := range s.Hosts {
			s.eventually(h, "reports the limit", func(st cache.MeshStatus) bool { return strings.Contains(fmt.Sprint(st), "MaxClockSkew") })
			s.awaitCode(h, "doctor", "clock-refused")
			if st, _ := s.mesh(h); st.Complete || joined(st, s.Hosts[0], s.Hosts[1]) {
				t.Errorf("%v: %s: complete %v, links %+v", off, h.Name, st.Complete, st.Links)
			}
		}
	}
}
