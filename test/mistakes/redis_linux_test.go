// SPDX-License-Identifier: Apache-2.0

//go:build ci

package mistakes

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"math/big"
	"regexp"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

const password = "correct-horse"

type flags map[string]string

func (f flags) args() (args []string) {
	for name, value := range f {
		if value != absent {
			args = append(args, "--"+name+"="+value)
		}
	}
	return args
}

// A redisSite is a cluster that was set up with invite and join, and serves Sentinel and Cluster clients.
type redisSite struct {
	*realHosts
	flags     [2]flags
	clientTLS *tls.Config // nil if the clients use no TLS
	running   []int
	// sentinels holds the addresses of the second host's Sentinel port that clients have learned.
	sentinels []string
}

func newRedisSite(t *testing.T) *redisSite {
	usual := flags{"bind": "0.0.0.0", "port": "6379", "requirepass": password, "databases": "32",
		"sentinel-port": "26379", "sentinel-master-name": "shop jobs", "cluster-client-port": "7379"}
	s := &redisSite{realHosts: newRealHosts(t), flags: [2]flags{usual, maps.Clone(usual)}, running: []int{0, 1}}
	invitation, err := s.lateral(0, "invite", "--config", "cache.ccf")
	s.check(err)
	_, err = s.lateral(1, "join", "--config", "cache.ccf", strings.TrimSpace(string(invitation)))
	s.check(err)
	return s
}

func (s *redisSite) setOnBoth(more flags) {
	maps.Copy(s.flags[0], more)
	maps.Copy(s.flags[1], more)
}

func (s *redisSite) start() *redisSite {
	for host, f := range s.flags {
		s.run(host, "lateral", f.args()...)
	}
	return s
}

func (s *redisSite) stopFirstHost() {
	s.realHosts.stopFirstHost()
	s.running = []int{1}
}

// useTLS gives both hosts a TLS port, and three certificates for one key: a good one, an expired one,
// and one for another name.
func (s *redisSite) useTLS() {
	public, key, err := ed25519.GenerateKey(nil)
	s.check(err)
	store := func(file, kind string, der []byte) []byte {
		text := pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
		s.write(0, file, string(text))
		s.write(1, file, string(text))
		return text
	}
	certify := func(file, name string, left time.Duration) []byte {
		template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{name}, NotAfter: time.Now().Add(left)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
		s.check(err)
		return store(file, "CERTIFICATE", der)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	s.check(err)
	store("redis.key", "PRIVATE KEY", der)
	s.clientTLS = &tls.Config{ServerName: "redis.test", RootCAs: x509.NewCertPool()}
	s.clientTLS.RootCAs.AppendCertsFromPEM(certify("redis.pem", "redis.test", 1000*time.Hour))
	s.clientTLS.RootCAs.AppendCertsFromPEM(certify("expired.pem", "redis.test", -time.Hour))
	certify("foreign.pem", "other.test", 1000*time.Hour)
	s.setOnBoth(flags{"tls-port": "6380", "tls-cert-file": "redis.pem", "tls-key-file": "redis.key", "tls-ca-cert-file": "redis.pem", "tls-auth-clients": "no"})
}

// TestSettings checks the effect and the diagnosis of each mistaken flag on one of two Redis hosts.
func TestSettings(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for name, values := range wrongSettings {
		for _, wrong := range values {
			t.Run(name+" "+wrong.value, func(t *testing.T) {
				t.Parallel()
				s := newRedisSite(t)
				switch {
				case strings.Contains(name, "tls"):
					s.useTLS()
				case name == "cluster-enabled":
					s.setOnBoth(flags{name: "yes", "cluster-client-port": absent})
				}
				s.flags[1][name] = wrong.value
				checkOutcome(t, s.start(), wrong.want)
			})
		}
	}
}

// TestNetworkOfRedis checks the effect and the diagnosis of network mistakes in a cluster with Redis clients.
func TestNetworkOfRedis(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	try := func(name string, want outcome, mistake func(*redisSite)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newRedisSite(t)
			mistake(s)
			checkOutcome(t, s.start(), want)
		})
	}
	try("no mistake", harmless, func(*redisSite) {})
	try("second interface", harmless, func(s *redisSite) { shell(secondInterface)(s.realHosts) })
	try("cloned name", warned("same-identity"), func(s *redisSite) { s.flags[1]["host"] = "oxgw01" })
	try("cloned address", reported("same-identity"), func(s *redisSite) { s.setOnBoth(flags{"announce-ip": "10.77.0.1"}) })
	try("only clients are blocked", undetectable("", "the hosts can try a port only from their own addresses"), func(s *redisSite) { s.Block(s.Hosts[2], s.Hosts[1]) })
	try("another authority for clients", reported("tls-ca-cert-file"), func(s *redisSite) {
		s.useTLS()
		certificate, err := tls.LoadX509KeyPair(s.Hosts[0].Dir+"/redis.pem", s.Hosts[0].Dir+"/redis.key")
		s.check(err)
		s.clientTLS.Certificates = []tls.Certificate{certificate}
		s.setOnBoth(flags{"tls-auth-clients": "yes"})
		s.flags[1]["tls-ca-cert-file"] = "foreign.pem"
	})
	try("private addresses", undetectable("client-path-unknown", "to the hosts, this looks like NAT"), func(s *redisSite) {
		s.flags[0]["announce-ip"], s.flags[1]["announce-ip"] = "10.77.0.101", "10.77.0.102"
	})
	try("NAT", warned("client-path-unknown"), func(s *redisSite) {
		for host := range 2 {
			outside := fmt.Sprint("10.77.0.", 101+host)
			s.flags[host]["announce-ip"] = outside
			s.Hosts[2].Run("iptables", "-w", "-t", "nat", "-A", "OUTPUT", "-d", outside, "-j", "DNAT", "--to", s.Hosts[host].Addr.String())
		}
	})

	for p := range redisPorts(t) {
		one, both := reported(fmt.Sprint(p.Port)), reported(fmt.Sprint(p.Port))
		switch p.Use {
		case "discovery by multicast": // invited hosts know each other's addresses
			one, both = harmless, harmless
		case "links from peers": // the second host dials the first
			one = harmless
		}
		try(fmt.Sprint(p, " on one host"), one, func(s *redisSite) { s.block(1, p) })
		try(fmt.Sprint(p, " on both hosts"), both, func(s *redisSite) { s.block(0, p); s.block(1, p) })
	}
}

// redisPorts returns the ports that lateral ports lists for a redisSite.
func redisPorts(t *testing.T) map[port]bool {
	s := newRedisSite(t)
	delete(s.flags[0], "sentinel-master-name")
	s.write(0, "flags", "LATERAL_FLAGS="+strings.Join(s.flags[0].args(), " "))
	return s.ports(s.Hosts[0].Dir)
}

// Both hosts send clients away from a host whose Redis port is blocked, and back when it is open again.
func TestClientsAvoidABlockedHost(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	s := newRedisSite(t).start()
	awaitMaster := func(want string) {
		t.Helper()
		for _, sentinel := range []string{"10.77.0.1:26379", "10.77.0.2:26379"} {
			lab.Eventually(t, lab.MaxWait, func() error {
				reply, err := s.ask(s.Hosts[1], sentinel, "SENTINEL GET-MASTER-ADDR-BY-NAME shop")
				if err != nil || len(reply.Items) != 2 || reply.Items[0].Text != want {
					return fmt.Errorf("%s sends a client on the second host to %v (%v), want %s", sentinel, reply, err, want)
				}
				return nil
			})
		}
	}
	awaitMaster("10.77.0.2")
	s.block(1, port{Protocol: "tcp", Port: 6379})
	awaitMaster("10.77.0.1")
	lab.Eventually(t, lab.MaxWait, func() error {
		if found := s.doctor(); !regexp.MustCompile(`packet-filter .*6379`).MatchString(found) {
			return fmt.Errorf("the doctor of the blocked host found %q, want the packet filter", found)
		}
		return nil
	})
	s.Hosts[1].Run("iptables", "-w", "-F", "INPUT")
	awaitMaster("10.77.0.2")
	_, err := s.lateral(1, "status", "--wait", "1m")
	s.check(err)
}
