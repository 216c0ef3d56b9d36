// SPDX-License-Identifier: Apache-2.0

// Package takeovers tests how the hosts of a cluster vote, replace a host that is silent or slow, and accept
// an operator's takeover. The hosts run in virtual time.
package takeovers
