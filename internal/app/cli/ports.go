// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
)

type portsCmd struct {
	hostFiles
	JSON bool `name:"json" help:"Print JSON."`
}

func (*portsCmd) Help() string {
	return `Lists the ports of each service. Between the hosts, the firewall must allow TCP
to each peer port from any source port, and UDP to each multicast group and port.
The ports for Redis and HTTP clients are set by flags, so they are listed only
without arguments, or for a directory with a flags file.

Examples:

  lateral ports
  lateral ports /opt/open-xchange/etc
  lateral ports groupware/cache.ccf groupware/sessioncache.ccf --json`
}

// A portUse is a port that a service listens on.
type portUse struct {
	Service  string `json:"service"`
	Endpoint string `json:"endpoint"` // endpoint name; for client ports redis, sentinel, cluster, http or metrics
	Protocol string `json:"protocol"` // tcp, udp
	Address  string `json:"address"`  // listen address ("*" for all) or multicast group
	Port     int    `json:"port"`
	Use      string `json:"use"`
	At       string `json:"at"` // file and line
}

const reconnectUse = "Java nodes that reconnect"

var clientUses = map[string]string{preflight.Redis: "Redis clients", preflight.Sentinel: "Sentinel clients", preflight.Cluster: "Cluster clients",
	preflight.HTTP: "HTTP API and dashboard", preflight.Metrics: "metrics and probes"}

func (c *portsCmd) Run(_ context.Context, s *console.Streams) error {
	list, err := c.services()
	if err != nil {
		return err
	}
	uses, errs := []portUse{}, ccf.Errors(nil)
	// Collect the client ports and the peer ports of each service.
	for _, v := range list {
		for _, f := range slices.Concat(ccf.CheckHost(v.Service), v.Flags) {
			if f.Severity == ccf.Error {
				errs = append(errs, f)
			}
		}
		for _, l := range v.Listeners {
			if l.Port != 0 {
				uses = append(uses, portUse{v.Name, l.API, "tcp", cmp.Or(l.Host, "*"), l.Port, clientUses[l.API], l.At})
			}
		}
		for _, a := range ccffiles.LinkingEndpoints(v.Config) {
			uses = append(uses, portsOf(v.Name, a)...)
		}
	}
	if len(errs) > 0 {
		return errs // the ports of an invalid file may be wrong
	}
	if c.JSON {
		return s.Out.JSON(uses)
	}
	t := &console.Table{Head: []string{"service", "endpoint", "protocol", "address", "port", "use", "at"}, Right: map[int]bool{4: true}}
	uses, ports := foldRanges(uses)
	for i, u := range uses {
		t.Add(u.Service, u.Endpoint, u.Protocol, u.Address, ports[i], u.Use, u.At)
	}
	if !slices.ContainsFunc(list, func(v preflight.Service) bool { return service.NounsOf(v.Config) == textfmt.JCS }) {
		// Redis users do not know the term endpoint. Rename the column rather than dropping it,
		// because scripts rely on the position of the columns.
		t.Head[1] = "listener"
		for i, u := range uses {
			if clientUses[u.Endpoint] == "" {
				t.Rows[i][1].Text = "cluster"
			}
		}
	}
	s.Out.Table("", t)
	return nil
}

// foldRanges keeps one entry for the ReconnectPorts of each endpoint, and returns the port or the range
// of each remaining entry as text. The JSON output lists every port, because scripts expect a number.
func foldRanges(uses []portUse) (folded []portUse, ports []string) {
	for _, u := range uses {
		if last := len(folded) - 1; last >= 0 && u.Use == reconnectUse && folded[last].Use == reconnectUse && folded[last].Endpoint == u.Endpoint {
			ports[last] = ccf.PortRange{First: folded[last].Port, Last: u.Port}.String()
			continue
		}
		folded, ports = append(folded, u), append(ports, strconv.Itoa(u.Port))
	}
	return folded, ports
}

func portsOf(service string, a ccf.Auxiliary) (out []portUse) {
	l := a.Lateral
	if l.Receive {
		out = append(out, portUse{service, a.Name, "tcp", cmp.Or(l.TcpListenerHost, "*"), l.TcpListenerPort, "links from peers", ccffiles.Position(a, "TcpListenerPort").String()})
	}
	for i := range l.ReconnectPorts.Len() {
		out = append(out, portUse{service, a.Name, "tcp", cmp.Or(l.TcpListenerHost, "*"), l.ReconnectPorts.First + i, reconnectUse, ccffiles.Position(a, "ReconnectPorts").String()})
	}
	if l.UdpDiscoveryEnabled {
		out = append(out, portUse{service, a.Name, "udp", l.UdpDiscoveryAddr.String(), l.UdpDiscoveryPort, "discovery by multicast", ccffiles.Position(a, "UdpDiscoveryPort").String()})
	}
	return slices.Clip(out)
}
