// SPDX-License-Identifier: Apache-2.0

// Package health declares each condition of a cluster once, as a row of [Conditions]: its code,
// severity, delay, sentence and remedy, and whether it makes a node unready or the mesh incomplete.
// Readiness, lateral mesh, doctor and top, the dashboard, the metrics and the alerts read that table.
//
// A condition is detected from one or more kinds of evidence:
//
//   - The status of nodes. The row's Find is a function of cache.Status without clock or I/O, so a
//     node and a command that asks several nodes agree, and released services are judged too.
//   - Samples. What shows only over time is measured by package history, which raises it by its code.
//   - Series in Prometheus. contrib/prometheus/alerts.yml is generated from the rows.
//
// Each host sums up its problems in a [Report], and [Evaluate] makes one [Status] of the reports of all. That
// is the verdict of lateral status, mesh and top, of the dashboard, and of the metric lateral_healthy.
//
// Code decides by codes and fields, and never by a sentence. Where released builds send only a
// sentence, compat.go classifies it.
package health
