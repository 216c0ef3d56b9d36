// SPDX-License-Identifier: Apache-2.0

package textfmt

import "strings"

// DatabaseNumber returns the number of a Redis database from its region name, such as "3" for "RespDB3".
// Commands accept the number in place of the name. Any other region name is returned unchanged.
func DatabaseNumber(region string) string {
	number, found := strings.CutPrefix(region, "RespDB") // ccf.DatabasePrefix
	if !found || number == "" || strings.Trim(number, "0123456789") != "" {
		return region
	}
	return number
}

// IsDatabase reports whether a region has the name of a Redis database.
func IsDatabase(region string) bool { return DatabaseNumber(region) != region }

// Region formats a region's name for use in a sentence: "database 3" or "region Users".
func Region(name string) string { return NounsFor(name).Region() + " " + DatabaseNumber(name) }

// Database formats a region's name for use in a list: "database 3" or "Users".
func Database(region string) string { return NounsFor(region).Either(region, Region(region)) }

// Host formats a member's name for use in a sentence. If the member has the default service and
// endpoint, only its host is shown: web1 for web1/lateral.LTCP. An address after "@" is kept.
func Host(member string) string {
	host, rest, _ := strings.Cut(member, "/")
	service, _, _ := strings.Cut(rest, "@")
	if host == "" || withoutEndpoint(service) != "lateral" {
		return member
	}
	return host + rest[len(service):]
}

// withoutEndpoint removes the default endpoint name, LTCP, from the end of a member's name.
func withoutEndpoint(member string) string {
	return strings.TrimSuffix(strings.TrimSuffix(member, ".LTCP"), " LTCP")
}

// Nouns selects the vocabulary of a message, for JCS users or for Redis users, where no word suits
// both. Most messages do not need it, because they can say host, peer, key and TTL.
type Nouns int

// The two vocabularies.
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

// Either returns the wording that matches the vocabulary.
func (n Nouns) Either(jcs, redis string) string {
	if n == Redis {
		return redis
	}
	return jcs
}

// Node returns the noun for a process. Under JCS a host usually has several.
func (n Nouns) Node() string { return n.Either("node", "host") }

// Member returns the noun for an endpoint as a member of its discovery group.
func (n Nouns) Member() string { return n.Either("member", "host") }

// Region returns the noun for a region.
func (n Nouns) Region() string { return n.Either("region", "database") }

// Element returns the noun for a key with its value.
func (n Nouns) Element() string { return n.Either("element", "key") }

// Endpoint formats the name of one of this node's endpoints. For a Redis user it is "this host",
// because a node with only databases has a single endpoint.
func (n Nouns) Endpoint(name string) string { return n.Either("endpoint "+name, "this host") }

// Name formats the name of a member or a region without a noun, for a table cell or a log field
// whose heading supplies the noun.
func (n Nouns) Name(name string) string {
	return n.Either(name, DatabaseNumber(Host(withoutEndpoint(name))))
}

// Names applies Name to each name, and returns the results in a new slice.
func (n Nouns) Names(names []string) (short []string) {
	for _, name := range names {
		short = append(short, n.Name(name))
	}
	return short
}
