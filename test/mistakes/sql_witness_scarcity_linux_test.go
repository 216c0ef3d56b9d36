// SPDX-License-Identifier: Apache-2.0

//go:build ci

package mistakes

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/sqltest"
)

// The tests in this file check that a failover needs nothing that the outage itself can use up.

// awaitTimeoutOfClaim waits until the second host has repeated its claim without getting an answer.
func (s witnessSite) awaitTimeoutOfClaim() {
	lab.Eventually(s.t, lab.MaxWait, func() error {
		if w := s.clusterStatus(1).SQLWitness; w.Wait != cache.SQLWitnessUnanswered || w.Hosts[1].State != cache.SQLWitnessFailing {
			return fmt.Errorf("the witness is %+v, want a claim without an answer", w)
		}
		return nil
	})
}

// The server's answers are lost just when the claim is due. The application takes any connection that becomes free.
func TestFailoverWhileTheServerIsFull(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, kind := range []sqltest.Kind{sqltest.MariaDB, sqltest.PostgreSQL} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			s := newWitnessSite(t, kind, thirdHost)
			s.server.Stop()
			s.server.Settings = []string{"max_connections=10"}
			s.server.Boot()
			s.turnOn(s.server.URL())
			s.server.OccupyConnections()
			s.Hosts[1].Run("iptables", "-w", "-A", "INPUT", "-p", "tcp", "--sport", fmt.Sprint(s.server.Port), "-j", "DROP")
			s.stopFirstHost()
			s.awaitTimeoutOfClaim()
			s.server.OccupyConnections()
			s.Hosts[1].Run("iptables", "-w", "-D", "INPUT", "-p", "tcp", "--sport", fmt.Sprint(s.server.Port), "-j", "DROP")
			lab.Eventually(t, lab.MaxWait, s.use)
		})
	}
}

func TestFailoverWhileThePoolIsFull(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for name, isShared := range map[string]bool{"own user": false, "shared user": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newWitnessSite(t, sqltest.PostgreSQL, thirdHost)
			s.server.CreateOwnUser()
			pooler := s.server.StartPgBouncer()
			url := pooler.URL()
			if !isShared {
				url = sqltest.AsOwnUser(url)
			}
			if out := s.turnOn(url); !strings.Contains(out, "through a pooler") || strings.Contains(out, "CREATE USER") != isShared {
				t.Errorf("config set prints %q, want a warning about the pooler, with statements = %t", out, isShared)
			}
			if st := s.clusterStatus(1); health.HasCode(st.Warnings, "sql-witness-shares-pool") != isShared {
				t.Errorf("warnings = %+v, want a warning about a shared pool = %t", st.Warnings, isShared)
			}
			release := pooler.OccupyPool()
			s.stopFirstHost()
			if isShared {
				s.awaitTimeoutOfClaim()
				release()
			}
			lab.Eventually(t, lab.MaxWait, s.use)
		})
	}
}

// serveName answers all queries for IPv4 addresses with the host's own address, until the returned socket is closed.
func serveName(t *testing.T, h *lab.Host) (socket net.PacketConn) {
	var err error
	h.Do(func() { socket, err = net.ListenPacket("udp4", ":53") })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	go func() {
		for packet := make([]byte, 1500); ; {
			n, from, err := socket.ReadFrom(packet)
			if err != nil {
				return
			}
			var m dnsmessage.Message
			if m.Unpack(packet[:n]) != nil || len(m.Questions) != 1 {
				continue
			}
			m.Response, m.Authoritative, m.Additionals = true, true, nil
			if q := m.Questions[0]; q.Type == dnsmessage.TypeA {
				m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: h.Addr.As4()}}}
			}
			if reply, err := m.Pack(); err == nil {
				socket.WriteTo(reply, from)
			}
		}
	}()
	return socket
}

// The witness is set up while the first name server is dead. The failover then needs a new connection, while the second
// name server is dead too.
func TestFailoverWithDeadNameServers(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, kind := range []sqltest.Kind{sqltest.MariaDB, sqltest.PostgreSQL} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			hosts := newRedisSite(t)
			dead, second := hosts.AddHost(), hosts.Hosts[thirdHost]
			dead.Run("iptables", "-w", "-A", "INPUT", "-j", "DROP")
			nameServer := serveName(t, second)
			for i, h := range hosts.Hosts[:2] {
				hosts.write(i, "resolv.conf", fmt.Sprintf("nameserver %s\nnameserver %s\n", dead.Addr, second.Addr))
				h.Run("mount", "--bind", filepath.Join(h.Dir, "resolv.conf"), "/etc/resolv.conf")
			}
			s := startWitnessSite(t, hosts, kind, thirdHost)
			s.turnOn(strings.Replace(s.server.URL(), second.Addr.String(), "db.test", 1))
			nameServer.Close()
			s.server.Interrupt()
			s.stopFirstHost()
			lab.Eventually(t, lab.MaxWait, s.use)
		})
	}
}
