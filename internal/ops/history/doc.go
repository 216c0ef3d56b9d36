// SPDX-License-Identifier: Apache-2.0

// Package history records a day of a node's measurements and events, and merges those of all
// members for the dashboard and lateral top.
//
// Once a second record.go turns the node's counters into series (store.go), and its findings
// (finding.go) into events; package health declares what they mean.
// Members query each other over their links (exchange.go): for the
// present state (status.go, health.go, hosts.go, replicas.go), for plots (timeline.go), and to keep a copy of a
// neighbour's history (backup.go). Keys are only analysed locally (usage.go) and never sent.
package history
