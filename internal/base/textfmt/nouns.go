// SPDX-License-Identifier: Apache-2.0

package textfmt

import "strings"

// Number returns the number of a database, which commands take in place of its name. Another region keeps its name.
func Number(region string) string {
	number, found := strings.CutPrefix(region, "RespDB") // ccf.DatabasePrefix
	if !found || number == "" || strings.Trim(number, "0123456789") != "" {
		return region
	}
	return number
}

// IsDatabase reports whether a region has the name of a Redis database.
func IsDatabase(region string) bool { return Number(region) != region }

// Region names a region in a sentence: "database 3" or "region Users".
func Region(name string) string { return NounsFor(name).Region() + " " + Number(name) }

// Database names a region in a list: "database 3" or "Users".
func Database(region string) string { return NounsFor(region).Either(region, Region(region)) }

// Host names a member in a sentence. One that has the default service and endpoint is known by its host alone:
// web1 for web1/lateral.LTCP. An address after "@" stays.
func Host(member string) string {
	host, rest, _ := strings.Cut(member, "/")
	service, _, _ := strings.Cut(rest, "@")
	if host == "" || withoutEndpoint(service) != "lateral" {
		return member
	}
	return host + rest[len(service):]
}

// withoutEndpoint removes the name of the endpoint that a node has without a JCS file.
func withoutEndpoint(member string) string {
	return strings.TrimSuffix(strings.TrimSuffix(member, ".LTCP"), " LTCP")
}

// Nouns are the words of one kind of user, for the messages in which no word suits both.
// Most messages need none: they say host, peer, key and TTL.
type Nouns int

// The kinds of users.
const (
	JCS   Nouns = iota // a JCS file or the Go library is in use
	Redis              // there are only databases
)

// NounsFor returns the nouns for a message about one region.
func NounsFor(region string) Nouns {
	if IsDatabase(region) {
		return Redis
	}
	return JCS
}

// Either chooses between two wordings.
func (n Nouns) Either(jcs, redis string) string {
	if n == Redis {
		return redis
	}
	return jcs
}

// Node returns the noun for a process. Under JCS a host usually has several.
func (n Nouns) Node() string { return n.Either("node", "host") }

// Member returns the noun for an endpoint in its group.
func (n Nouns) Member() string { return n.Either("member", "host") }

// Region returns the noun for a region.
func (n Nouns) Region() string { return n.Either("region", "database") }

// Element returns the noun for a key with its value.
func (n Nouns) Element() string { return n.Either("element", "key") }

// Endpoint names an endpoint of this node. A node with only databases has one.
func (n Nouns) Endpoint(name string) string { return n.Either("endpoint "+name, "this host") }

// Name returns the name of a member or a region for a cell or a field, whose heading has the noun.
func (n Nouns) Name(name string) string { return n.Either(name, Number(Host(withoutEndpoint(name)))) }

// Names returns the Name of each in a new slice.
func (n Nouns) Names(names []string) (short []string) {
	for _, name := range names {
		short = append(short, n.Name(name))
	}
	return short
}
