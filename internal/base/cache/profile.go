// SPDX-License-Identifier: Apache-2.0

package cache

// A Profile is the part of a node's configuration that other nodes compare with their own. It covers
// all endpoints of the node, so that one link is enough to notice that another link is missing.
type Profile struct {
	Host    string `json:"host"`
	Service string `json:"service"`
	Node    string `json:"node"`
	Witness bool   `json:"witness,omitempty"` // the node holds no data, so it need not have every region

	Settings  []ComparedSetting `json:"settings,omitempty"`
	Endpoints []EndpointProfile `json:"endpoints,omitempty"`
	// Flags holds the values of the flags that have no Redis name, which only a joining host compares.
	Flags map[string]string `json:"flags,omitempty"`
	// LocalRegions lists the declared regions that use no endpoint, sorted by name.
	LocalRegions []string `json:"local_regions,omitempty"`
}

// An EndpointProfile describes one endpoint in a Profile.
type EndpointProfile struct {
	Name    string `json:"name"`
	Cluster string `json:"cluster"`
	Group   string `json:"group,omitempty"` // the multicast group; "" without discovery
	// Regions lists the declared regions that use the endpoint, sorted by name. The name "" stands
	// for all undeclared regions.
	Regions  []string          `json:"regions,omitempty"`
	Settings []ComparedSetting `json:"settings,omitempty"`
}

// A ComparedSetting is a setting or ccf key whose values on different hosts must follow a rule.
type ComparedSetting struct {
	Name string `json:"name"`
	Rule string `json:"rule"` // agree, differ, all-or-none or meet
	Setting
}

// A PathFailure says that this host cannot use an address that another host announces to Sentinel or
// Cluster clients.
type PathFailure struct {
	Host    string `json:"host"` // HOST/SERVICE
	Port    string `json:"port"` // Redis, TLS, Sentinel or Cluster
	Address string `json:"address"`
	Cause   string `json:"cause"`
	// BehindNAT is set if clients may well succeed: the address is a translated one, and no host can
	// connect to the announced address of any other host.
	BehindNAT bool `json:"behind_nat,omitempty"`
	// Expired is set if the port answers, but with a certificate that is not valid.
	Expired bool `json:"expired,omitempty"`
}

// A BlockedPeer is a linked peer to which this node can no longer open a new connection.
type BlockedPeer struct {
	From    string `json:"from"` // the ID of this node's endpoint
	To      string `json:"to"`   // the ID of the peer's endpoint
	Address string `json:"address"`
}
