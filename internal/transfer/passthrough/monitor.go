// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"context"
	"errors"
	"net"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/transfer/respclient"
)

const (
	monitorInterval = time.Second
	// monitorTimeout is long enough for a slow command on the source.
	monitorTimeout = 5 * time.Second
)

// monitor checks for the length of a period whether the source can serve this host's clients. It does not depend
// on clients, because a load balancer sends none to a host that has reported a failure.
func (g *Gate) monitor(p *period) {
	for ; p.over.Err() == nil; sleep.For(p.over, monitorInterval) {
		if !g.config.ServesClients() {
			continue
		}
		if err := g.watchSource(p); p.over.Err() == nil {
			p.failure.Store(&err)
		}
	}
}

// watchSource polls the source on one connection, and returns the first failure.
func (g *Gate) watchSource(p *period) error {
	g.dials.Add(1)
	raw, err := g.config.Connect(&p.Source, p.over)
	if err != nil {
		return err
	}
	p.monitorAddress.Store(new(raw.LocalAddr().String()))
	conn := respclient.New(raw, monitorTimeout)
	defer conn.Close()
	defer context.AfterFunc(p.over, conn.Close)()
	// The host may lack the password. An error reply also shows that the source is reachable.
	if p.Source.Password != "" {
		conn.Send(p.Source.Greeting()...)
		conn.Flush() // an error also fails the read
		if _, err := conn.Reply(); err != nil {
			return err
		}
	}
	for ; p.over.Err() == nil; sleep.For(p.over, monitorInterval) {
		replies, err := conn.Pipeline([]string{"INFO", "replication"})
		if err != nil {
			return err
		}
		if master := replies[0].Field("master_host"); master != "" {
			return errors.New(p.Source.Address + " has become a replica of " + net.JoinHostPort(master, replies[0].Field("master_port")))
		}
		p.failure.Store(nil)
	}
	return nil
}
