// SPDX-License-Identifier: Apache-2.0

// Package health decides whether a cluster is healthy, and explains what is wrong if it is not.
//
// Everything that can go wrong is declared once, as a [Condition] in the table [Conditions]. A row
// holds the condition's code, severity, alert delay, message and remedy, and says whether the
// condition makes a node unready or the mesh incomplete. The readiness check, lateral mesh, lateral
// doctor, lateral top, the dashboard, the metrics and the alerts all read that table. One
// occurrence of a condition is a [Problem].
//
// A condition is detected in one of two ways:
//
//   - From the status of nodes. The row's Find is a function of cache.Status that uses no clock or
//     I/O. A node and a command that queries several nodes therefore agree.
//   - From samples. Package history measures what shows only over time, and raises the condition by
//     its code.
//
// Each host collects its own problems in a [Report], and [Evaluate] merges the reports of all hosts
// into one [Status]. That status is the verdict shown by lateral status, mesh and top, by the
// dashboard, and by the metrics lateral_healthy and lateral_health_problems. The rules in
// contrib/prometheus are generated from the table, and only select a code from those metrics.
//
// Code must base its decisions on codes and fields, never on the text of a message. The one
// exception is the reason why a link is missing, which peers send each other as text.
//
// To learn the package, read these files in order:
//
//   - condition.go: the table and the fields of a row.
//   - hosts.go: typical rows, with their Find functions.
//   - compare.go: how the settings and regions of two nodes are compared.
//   - problem.go: how a row and the facts become a message.
//   - report.go: what one host reports.
//   - evaluate.go: how the reports become one verdict.
//   - distinct.go and phase.go: how the verdict is worded for people.
package health
