// SPDX-License-Identifier: Apache-2.0

//go:build ci

package mistakes

import (
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"lateral/internal/testutil/certtest"
	"lateral/internal/testutil/lab"
)

// A tlsSite is a redisSite whose clients use TLS with certificates of one authority.
type tlsSite struct {
	*redisSite
	root, server *certtest.Cert
}

func newTLSSite(t *testing.T) *tlsSite {
	s := &tlsSite{redisSite: newRedisSite(t), root: certtest.Issue(certtest.Spec{Name: "root"})}
	s.server = certtest.Issue(certtest.Spec{Name: "server", Issuer: s.root})
	s.clientTLS = s.root.Client(certtest.Issue(certtest.Spec{Name: "app", Issuer: s.root}))
	s.repair(0)
	s.repair(1)
	s.setOnBoth(flags{"tls-port": "6380", "tls-cert-file": "redis.pem", "tls-key-file": "redis.key", "tls-ca-cert-file": "ca.pem"})
	return s
}

func (s *tlsSite) path(host int, name string) string { return filepath.Join(s.Hosts[host].Dir, name) }

func (s *tlsSite) repair(host int) {
	for name, text := range map[string]string{"redis.pem": s.server.PEM(), "redis.key": s.server.KeyPEM(), "ca.pem": s.root.PEM()} {
		certtest.Write(s.t, s.path(host, name), text)
	}
}

// restart also covers a host that has refused its files at the previous start.
func (s *tlsSite) restart(signal syscall.Signal, hosts ...int) {
	var running []int
	for _, host := range hosts {
		if hasExited(s.services[host][0].Proc) {
			s.launch(host, s.services[host][0])
		} else {
			running = append(running, host)
		}
	}
	s.realHosts.restart(signal, running...)
}

// renew gives the second host a certificate for its key with the given time left.
func (s *tlsSite) renew(left time.Duration) {
	certtest.Write(s.t, s.path(1, "redis.pem"), certtest.Issue(certtest.Spec{Name: "server", Issuer: s.root, Key: s.server.Key, Left: left}).PEM())
}

// brokenTLSFiles has mistakes in the files of the second host, each with the text that reports it.
var brokenTLSFiles = map[string]struct {
	make   func(*tlsSite)
	report string
}{
	"expired certificate": {func(s *tlsSite) { s.renew(-time.Hour) }, "expired"},
	"mismatched key":      {func(s *tlsSite) { s.write(1, "redis.key", s.root.KeyPEM()) }, "does not match"},
	"key open to others":  {func(s *tlsSite) { s.check(os.Chmod(s.path(1, "redis.key"), 0o644)) }, "chmod 600"},
	"dangling link": {func(s *tlsSite) {
		s.check(os.Remove(s.path(1, "redis.pem")))
		s.check(os.Symlink("archive/cert2.pem", s.path(1, "redis.pem")))
	}, "no such file"},
	"truncated CA file": {func(s *tlsSite) { s.write(1, "ca.pem", s.root.PEM()[:200]) }, "cut off"},
	"another authority": {func(s *tlsSite) { s.write(1, "ca.pem", certtest.Issue(certtest.Spec{Name: "other"}).PEM()) }, "tls-ca-cert-file"},
}

// TestTLSFiles starts a cluster with each mistake in the TLS files.
func TestTLSFiles(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for name, m := range brokenTLSFiles {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTLSSite(t)
			m.make(s)
			checkOutcome(t, s.start(), reported(m.report))
		})
	}
}

// TestLaterTLSFiles breaks the TLS files of a running host. Status must fail before a restart exposes the mistake.
func TestLaterTLSFiles(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	try := func(name, report string, mistake func(*tlsSite)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTLSSite(t)
			s.start()
			checkLater(t, s.realHosts, s, laterMistake{make: func(*realHosts) { mistake(s) }, report: report, harms: true, undo: func(*realHosts) {
				s.repair(1)
				if hasExited(s.services[1][0].Proc) {
					s.launch(1, s.services[1][0])
				}
			}})
		})
	}
	for name, m := range brokenTLSFiles {
		try(name, m.report, m.make)
	}
	try("certificate runs out", "expired", func(s *tlsSite) { s.renew(5 * time.Second) })
}

// A certificate that lacks the second host's address would lock clients that check names out after a failover.
func TestCertificateWithoutAnAnnouncedAddress(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	s := newTLSSite(t)
	s.server = certtest.Issue(certtest.Spec{Name: "server", Issuer: s.root, Edit: func(c *x509.Certificate) {
		c.IPAddresses = append(c.IPAddresses, net.ParseIP("10.77.0.1"))
	}})
	s.repair(0)
	s.repair(1)
	checkOutcome(t, s.start(), latent("not valid for 10.77.0.2", "these clients expect one fixed name, and never refuse the certificate"))
}

// Authorities that are replaced on all running hosts do not count as different after one host restarts.
func TestReplacedAuthoritiesAgree(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	s := newTLSSite(t)
	lab.Eventually(t, lab.MaxWait, s.start().use)
	both := s.root.PEM() + certtest.Issue(certtest.Spec{Name: "next"}).PEM()
	certtest.Write(t, s.path(0, "ca.pem"), both)
	certtest.Write(t, s.path(1, "ca.pem"), both)
	s.restart(syscall.SIGTERM, 1)
	checkOutcome(t, s, harmless)
}
