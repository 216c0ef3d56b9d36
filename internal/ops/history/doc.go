// SPDX-License-Identifier: Apache-2.0

// Package history records the last day of a node's measurements and events, and merges the records
// of all members for the dashboard and lateral top.
//
// Each node runs a [Monitor]. Once a second it converts the node's counters into time series, and
// records the problems that it detects as events. Package health defines what those problems mean.
// Members query each other over their mesh links for their current state and for the data of
// charts. Each member also keeps a copy of one neighbour's history, so that the history survives a
// restart. The events are also kept on disk (event_file.go).
//
// An inquiry is a request whose answer reveals keys or clients: the busiest keys (activity.go), the
// keys that use the most memory (usage.go, usage_prefixes.go), or the clients and their slow commands
// (clients.go). Nothing is recorded or counted for inquiries until a dashboard asks. Inquiries from
// a witness or a removed host are refused.
//
// To learn the package, read these files in order:
//
//   - monitor.go: the Monitor and its goroutines.
//   - record.go: how one sample is taken.
//   - store.go: how time series are kept in bounded memory.
//   - exchange.go: the requests between members.
//   - health.go: how the members' current states are merged. timeline.go does the same for charts.
package history
