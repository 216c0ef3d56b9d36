// SPDX-License-Identifier: Apache-2.0

// Package tier runs real Lateral processes with a backing tier on real Valkey servers. Each server
// has its own network namespace, so that it can be partitioned from the other servers. The tests
// need Linux, root and LATERAL_FULL=1.
package tier
