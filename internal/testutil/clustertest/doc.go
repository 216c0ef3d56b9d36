// SPDX-License-Identifier: Apache-2.0

// Package clustertest has the layouts, steps and checks that tests of a whole cluster share. The cluster
// itself is in package cluster, and runs in virtual time.
package clustertest
