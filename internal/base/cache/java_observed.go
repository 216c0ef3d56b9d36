// SPDX-License-Identifier: Apache-2.0

package cache

import "time"

// A JavaNode is a Java node as seen in its discovery datagrams and connections.
type JavaNode struct {
	// Addr is the address at which other nodes can reach the node, or "" if they cannot determine
	// one.
	Addr       string    `json:"addr"`
	Source     string    `json:"source"`     // the source address of the node's datagrams
	Announced  string    `json:"announced"`  // host and port in the datagrams
	Generation string    `json:"generation"` // jcs-1.3, jcs-2, jcs-3, jcs-4
	ID         string    `json:"id"`         // the requesterId by which JCS identifies the sender of a message
	Regions    []string  `json:"regions"`    // the regions that the node has mentioned
	First      time.Time `json:"first"`      // when this process was first seen
	Heard      time.Time `json:"heard"`
	Lateral    bool      `json:"lateral,omitempty"`  // the node speaks the JCS protocol, but is in fact a Lateral node
	Observer   bool      `json:"observer,omitempty"` // a Lateral node that is an observer itself (ListenOnly)
}

// An UnconnectedJavaNode is a Java node that has no connection to an endpoint.
type UnconnectedJavaNode struct {
	Addr string `json:"addr"`
	// Discovered is set if the node takes part in discovery, and so is expected to connect. A node
	// that is known only from TcpServers connects only if its own TcpServers lists the endpoint.
	Discovered bool `json:"discovered,omitempty"`
	// Ambiguous is set if some Java nodes on the same host are connected, and this may be one of
	// them. JCS connections do not always identify their node.
	Ambiguous bool `json:"ambiguous,omitempty"`
}

// JavaHeld is one Java node's report of what it holds for a region, in memory and on disk.
type JavaHeld struct {
	Addr       string
	Generation string // as in JavaNode
	ID         string // the node's JCS requesterId; "" if it is not known
	Keys       []string
	Elements   []Element
	Err        string // why the node could not be queried; Keys and Elements are then empty
}

// Observed is what an endpoint with ListenOnly has seen of Java nodes since its start.
type Observed struct {
	Nodes []ObservedNode `json:"nodes"` // the nodes from which the endpoint has received changes or requests

	// Keys is the number of written keys that the endpoint tracks in order to compare their values.
	Keys      int   `json:"keys"`
	Forgotten int64 `json:"forgotten"` // keys dropped from tracking to free space for others
	// Crossed counts the keys to which nodes wrote different values concurrently, and that have not
	// been written since. Each node then has whichever value reached it last.
	Crossed int `json:"crossed"`
	// Unsettled counts keys with concurrent, different writes that are too recent to be counted in
	// Crossed.
	Unsettled int `json:"unsettled"`
	// InTurn counts the keys to which nodes wrote different values one after the other. The nodes
	// agree on such a key if the later writer can reach the earlier one.
	InTurn int `json:"in_turn"`
	// Latest lists the most recently written of the keys counted in Crossed, at most MaxLatest.
	// lateral verify lists more.
	Latest []Dispute `json:"latest,omitempty"`
}

// MaxLatest limits Observed.Latest.
const MaxLatest = 20

// ObservedNode is one Java node as it was observed.
type ObservedNode struct {
	ID string `json:"id"` // the JCS requesterId in the node's messages
	// Addr is the node's listening address if its datagrams contain one, and otherwise their source
	// address.
	Addr       string `json:"addr"`
	Generation string `json:"generation"`
	// Lateral is set if this is a Lateral node that speaks the JCS protocol with the observer.
	Lateral bool             `json:"lateral,omitempty"`
	Since   time.Time        `json:"since"`
	Regions []ObservedRegion `json:"regions"`
}

// ObservedRegion counts the messages of one Java node about one region.
type ObservedRegion struct {
	Region    string    `json:"region"`
	Puts      uint64    `json:"puts"`
	Removes   uint64    `json:"removes"`   // removals of a key, a group or a prefix
	Clears    uint64    `json:"clears"`    // removals of the whole region
	Questions uint64    `json:"questions"` // get requests, which the observer answers with a miss
	Bytes     uint64    `json:"bytes"`     // total size of the values put
	PerSecond float64   `json:"per_second"`
	Last      time.Time `json:"last"`
}

// A Dispute is a key to which Java nodes wrote different values.
type Dispute struct {
	Region string `json:"region"`
	KeyName
	Kind string `json:"kind"` // crossed, in-turn: see Observed
	// Gap is the time between the last write and the closest write with a different value.
	Gap  time.Duration `json:"gap_ns"`
	Said []Said        `json:"said"` // the latest write of each node, the last writer first
}

// The kinds of disputes.
const (
	Crossed = "crossed"
	InTurn  = "in-turn"
)

// Said is the last write of one Java node to a key.
type Said struct {
	Node  string    `json:"node"`  // the writer's address, as in ObservedNode.Addr
	ID    string    `json:"id"`    // the writer's ID, as in ObservedNode.ID
	Value string    `json:"value"` // a hash of the written value; "" if the write was a removal
	At    time.Time `json:"at"`    // when this node received it
}
