// SPDX-License-Identifier: Apache-2.0

//go:build ci

package mistakes

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// use acts as a Sentinel client and as a Cluster client on the third machine. The clients know the real
// ports of the hosts, and otherwise use the addresses that they are given.
func (s *redisSite) use() error {
	var errs []error
	for _, host := range s.running {
		address := func(flag string) string { return net.JoinHostPort(s.Hosts[host].Addr.String(), s.flags[host][flag]) }
		seed := "cluster-client-port"
		if s.flags[0][seed] == absent {
			seed = "port"
		}
		errs = append(errs, s.useSentinel(address("sentinel-port")), s.useCluster(address(seed)))
	}
	if len(s.running) == 2 {
		errs = append(errs, s.learnSentinels())
	}
	for _, address := range s.sentinels {
		errs = append(errs, s.useSentinel(address))
	}
	return errors.Join(errs...)
}

// learnSentinels asks the first host for the other Sentinels, as go-redis and ioredis do.
func (s *redisSite) learnSentinels() error {
	reply, err := s.ask(s.Hosts[2], "10.77.0.1:26379", "SENTINEL SENTINELS shop")
	s.sentinels = nil
	for _, other := range reply.Items {
		s.sentinels = append(s.sentinels, net.JoinHostPort(field(other, "ip"), field(other, "port")))
	}
	return err
}

// useSentinel picks the master from the list of masters, as redis-py does, and writes to it.
func (s *redisSite) useSentinel(address string) error {
	masters, err := s.ask(s.Hosts[2], address, "SENTINEL MASTERS")
	for _, master := range masters.Items {
		if field(master, "name") == "shop" {
			_, err := s.ask(s.Hosts[2], net.JoinHostPort(field(master, "ip"), field(master, "port")), "AUTH "+password, "SELECT 20", "INCR visits")
			return err
		}
	}
	return errors.Join(err, fmt.Errorf("%s lists no master shop", address))
}

func (s *redisSite) useCluster(seed string) error {
	slots, err := s.ask(s.Hosts[2], seed, "AUTH "+password, "CLUSTER SLOTS")
	if err != nil || len(slots.Items) == 0 {
		return errors.Join(err, fmt.Errorf("%s lists no slots", seed))
	}
	master := slots.Items[0].Items[2].Items
	_, err = s.ask(s.Hosts[2], net.JoinHostPort(master[0].Text, master[1].Text), "AUTH "+password, "INCR visits")
	return err
}

func field(entry respconn.Reply, name string) string {
	for i := 0; i+1 < len(entry.Items); i += 2 {
		if entry.Items[i].Text == name {
			return entry.Items[i+1].Text
		}
	}
	return ""
}

// ask sends commands over a new connection, and returns the last reply.
func (s *redisSite) ask(from *lab.Host, address string, commands ...string) (reply respconn.Reply, err error) {
	// Go resolves names on other threads, which are outside the host's namespaces.
	address = strings.Replace(address, s.Hosts[1].Name, s.Hosts[1].Addr.String(), 1)
	if _, err := netip.ParseAddrPort(address); err != nil {
		return reply, err
	}
	var conn net.Conn
	from.Do(func() { conn, err = net.DialTimeout("tcp", address, time.Second) })
	if err != nil {
		return reply, err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(3 * time.Second))
	if s.clientTLS != nil {
		conn = tls.Client(conn, s.clientTLS)
	}
	replies := bufio.NewReader(conn)
	for _, command := range commands {
		if _, err := fmt.Fprintf(conn, "%s\r\n", command); err != nil {
			return reply, err
		}
		reply, err = respconn.Read(replies)
		if err != nil || reply.Type == '-' {
			return reply, errors.Join(err, fmt.Errorf("%s at %s: %s", command, address, reply.Text))
		}
	}
	return reply, nil
}
