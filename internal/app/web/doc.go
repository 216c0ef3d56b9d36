// SPDX-License-Identifier: Apache-2.0

// Package web implements Lateral's HTTP API and dashboard. A [Front] translates HTTP requests into
// commands for a node, and serves the node's status as JSON. A [Client] is the matching client for
// a service on the same host.
//
// The public package lateral/web exports the part that programs may use. Its comment describes
// the routes, the access rules and the limits.
//
// # Reading order
//
//   - routes.go: the table of routes, and the access that each requires.
//   - front.go: the Front, and the handlers for elements.
//   - serve.go: the HTTP server and its shutdown; tcp_auth.go adds token checks.
//   - client.go: the client side.
//   - dashboard.go: the dashboard's routes, and the View that all readers share.
package web
