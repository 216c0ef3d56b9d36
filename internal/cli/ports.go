// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"lateral/ccf"
	"lateral/internal/ccffiles"
	"lateral/internal/console"
)

type portsCmd struct {
	hostFiles
	JSON bool `name:"json" help:"Print JSON."`
}

func (*portsCmd) Help() string {
	return `Lists the ports of each service. Between cluster hosts a firewall must allow TCP
to each listener from any source port, and UDP to each group and its port.

Examples:

  lateral ports /opt/open-xchange/etc
  lateral ports groupware/cache.ccf groupware/sessioncache.ccf --json`
}

// A portUse is a port that a service listens on.
type portUse struct {
	Service  string `json:"service"`
	Endpoint string `json:"endpoint"`
	Protocol string `json:"protocol"` // tcp, udp
	Address  string `json:"address"`  // of the listener, "*" for all; or of the multicast group
	Port     int    `json:"port"`
	Use      string `json:"use"`
	At       string `json:"at"` // file and line
}

func (c *portsCmd) Run(_ context.Context, s *console.Streams) error {
	list, err := c.sets()
	if err != nil {
		return err
	}
	uses, errs := []portUse{}, ccf.Errors(nil)
	for _, set := range list {
		cfg, err := c.Load(set.Files...)
		if e := (ccf.Errors)(nil); errors.As(err, &e) {
			errs = append(errs, e...)
		}
		for _, a := range cfg.Auxiliaries {
			if a.Lateral != nil {
				uses = append(uses, portsOf(set.Service, a)...)
			}
		}
	}
	if len(errs) > 0 {
		return errs // ports of a file with errors may be wrong
	}
	if c.JSON {
		return s.Out.JSON(uses)
	}
	t := &console.Table{Head: []string{"service", "endpoint", "protocol", "address", "port", "use", "at"}, Right: map[int]bool{4: true}}
	for _, u := range uses {
		t.Add(u.Service, u.Endpoint, u.Protocol, u.Address, u.Port, u.Use, u.At)
	}
	s.Out.Table("", t)
	return nil
}

func portsOf(service string, a ccf.Auxiliary) (out []portUse) {
	l := a.Lateral
	if l.Receive {
		out = append(out, portUse{service, a.Name, "tcp", cmp.Or(l.TcpListenerHost, "*"), l.TcpListenerPort, "links from peers", ccffiles.Position(a, "TcpListenerPort").String()})
	}
	if l.UdpDiscoveryEnabled {
		out = append(out, portUse{service, a.Name, "udp", l.UdpDiscoveryAddr.String(), l.UdpDiscoveryPort, "discovery by multicast", ccffiles.Position(a, "UdpDiscoveryPort").String()})
	}
	return slices.Clip(out)
}
