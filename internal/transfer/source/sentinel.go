// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"lateral/internal/transfer/respclient"
)

// SentinelTimeout limits the wait for one Sentinel.
const SentinelTimeout = time.Second

// Sentinels describes the Sentinels of one master.
type Sentinels struct {
	Name    string   `json:"name"` // of the master
	Servers []Server `json:"servers"`
}

// A Master is a Sentinel's answer to the question which server is the master.
type Master struct {
	Address string
	Epoch   int64 // increases with each failover
}

// A SentinelClient asks all Sentinels at once, because some of them may be down or partitioned.
type SentinelClient struct {
	name  string
	conns []*Conn
}

// Client returns a SentinelClient, which the caller must close. dial may be nil.
func (s *Sentinels) Client(dial Dialer) *SentinelClient {
	c := &SentinelClient{name: s.Name}
	for _, server := range s.Servers {
		c.conns = append(c.conns, &Conn{Server: server, Dial: dial})
	}
	return c
}

// Close disconnects from the Sentinels.
func (c *SentinelClient) Close() {
	for _, conn := range c.conns {
		conn.Close()
	}
}

// ask returns the replies of each Sentinel that answers. It fails only if none does.
func (c *SentinelClient) ask(ctx context.Context, requests ...[]string) ([][]respclient.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, SentinelTimeout)
	defer cancel()
	answers, failures := make([][]respclient.Reply, len(c.conns)), make([]error, len(c.conns))
	var asking sync.WaitGroup
	for i, conn := range c.conns {
		asking.Go(func() { answers[i], failures[i] = conn.DoAll(ctx, requests...) })
	}
	asking.Wait()
	answers = slices.DeleteFunc(answers, func(replies []respclient.Reply) bool { return replies == nil })
	if len(answers) == 0 {
		return nil, fmt.Errorf("no Sentinel reports the master %q: %w", c.name, errors.Join(failures...))
	}
	return answers, nil
}

// Master returns the newest answer of any Sentinel. A partitioned Sentinel may still report an earlier master.
func (c *SentinelClient) Master(ctx context.Context) (newest Master, err error) {
	// During a failover, SENTINEL MASTER shows the new epoch together with the old address.
	answers, err := c.ask(ctx, []string{"SENTINEL", "MASTER", c.name}, []string{"SENTINEL", "GET-MASTER-ADDR-BY-NAME", c.name})
	for _, replies := range answers {
		epoch, _ := strconv.ParseInt(FieldsOf(replies[0])["config-epoch"], 10, 64)
		if address := replies[1].Texts(); len(address) == 2 && (newest.Address == "" || epoch > newest.Epoch) {
			newest = Master{net.JoinHostPort(address[0], address[1]), epoch}
		}
	}
	return newest, err
}

// Replicas returns the addresses of all servers that a Sentinel could promote.
func (c *SentinelClient) Replicas(ctx context.Context) (addresses []string, err error) {
	answers, err := c.ask(ctx, []string{"SENTINEL", "REPLICAS", c.name})
	for _, replies := range answers {
		addresses = append(addresses, AddressesIn(replies[0])...)
	}
	slices.Sort(addresses)
	return slices.Compact(addresses), err
}

// AddressesIn returns the addresses in a Sentinel's list of servers. It leaves out those with port 0, under
// which a Sentinel remembers every import that has copied from the master.
func AddressesIn(list respclient.Reply) (addresses []string) {
	for _, server := range list.Items {
		if fields := FieldsOf(server); fields["port"] != "0" {
			addresses = append(addresses, net.JoinHostPort(fields["ip"], fields["port"]))
		}
	}
	return addresses
}

// FieldsOf returns the names and values in a Sentinel's description of a server.
func FieldsOf(server respclient.Reply) map[string]string {
	fields := map[string]string{}
	for pair := range slices.Chunk(server.Texts(), 2) {
		fields[pair[0]] = pair[len(pair)-1]
	}
	return fields
}
