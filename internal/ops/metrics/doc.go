// SPDX-License-Identifier: Apache-2.0

// Package metrics exports Prometheus metrics for a node: its Status, the statistics of its Redis
// (RESP) API, and the duration of client calls. Create a collector with [New], and serve it with
// [Handler]. [Families] lists all metrics.
//
// # Labels
//
// The number of values of each label is limited. Endpoint names come from the ccf file. Region
// names and peer names (host/service) are chosen by clients and peers, so only a limited number of
// them get their own series. The rest are combined under the label value "other", in a way that
// depends on the metric: counts are added, ages show the maximum, and a flag is 0 if it is 0 for
// any of them. A name keeps its series for as long as it exists, so that counters do not decrease.
//
// # Cost
//
// A scrape reads the Status once, and this package reads only the node's own counters. Call
// durations are recorded as clients make the calls, without allocation. Frequent calls are only
// sampled.
//
// # Reading the source
//
// Each metric is one row of a table, with its name, its help text and the field of the Status that
// it shows. The documentation, the linter's test and the tests of the alert rules use the same
// rows.
//
//   - family.go defines the rows of those tables.
//   - region.go is a typical table, as are node.go, endpoint.go and link.go.
//   - collect.go turns a Status into metrics.
//   - labels.go limits the number of label values.
//   - calls.go times the calls of clients.
package metrics
