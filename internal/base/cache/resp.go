// SPDX-License-Identifier: Apache-2.0

package cache

// A RespStatus holds the statistics of a service's Redis (RESP) API: current values first, then
// counters since the start.
type RespStatus struct {
	Clients, MaxClients int // connected, and the maximum
	Tracking            int // clients with client-side caching
	TrackedKeys         int // keys that those clients may have cached
	TrackedPairs        int // pairs of a key and a client that may have cached it
	Channels, Patterns  int // channels and patterns that have subscribers

	Connections  uint64 // connections accepted
	Refused      uint64 // connections closed because there were too many
	Slow         uint64 // connections closed because the client did not read its replies
	Protocol     uint64 // connections closed because of malformed requests
	Over         uint64 // requests refused because of a limit
	Hits, Misses uint64 // key lookups
	In, Out      uint64 // bytes received and sent

	// MaxClientsLoweredBy names the limit that keeps MaxClients below the setting maxclients, or is "".
	MaxClientsLoweredBy string
	// LateLogins counts the connections that arrived in a burst, and were closed because they did not log
	// in. LateLoginsFrom is the address of the latest one.
	LateLogins     uint64
	LateLoginsFrom string

	Commands map[string]uint64 // requests by command, in lower case; "unknown" for unknown ones
	// Errors counts error replies by their first word. Words that Lateral does not define are
	// counted as "other".
	Errors map[string]uint64
}
