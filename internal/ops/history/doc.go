// SPDX-License-Identifier: Apache-2.0

// Package history records a day of a node's measurements and events, and merges those of all
// members for the dashboard and lateral top.
//
// Once a second record.go turns the node's counters into series (store.go), and its findings
// (finding.go) into events; package health declares what they mean.
// Members query each other over their links (exchange.go): for the
// present state (status.go, health.go, hosts.go, replicas.go), for plots (timeline.go), and to keep a copy of a
// neighbour's history (backup.go).
//
// An inquiry (inquiry.go) asks for what names keys or clients: the busiest keys (activity.go), what fills memory
// (usage.go, prefixes.go), and clients with their slow commands (clients.go). Nothing of that is recorded or counted until a
// dashboard asks. A witness and a removed host are refused. 7ef80dee and earlier know no inquiries, and are named as missing.
package history
