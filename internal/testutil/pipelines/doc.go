// SPDX-License-Identifier: Apache-2.0

// Package pipelines checks that a failover is only a pause, whatever a client has sent. It is a differential
// test: the same random pipelines run on a cluster with a fault, and on a single host without one. Every
// reply and every key must be equal in both runs.
//
// Each client has its own keys and its own channel, so its replies do not depend on the other clients. Each
// host also has subscribers to all messages and keyspace notifications. They must receive the same as without
// the fault, in the same order for each client, unless they are disconnected.
//
// generate.go draws the pipelines, scenario.go draws the cluster and the fault, and check.go runs and compares.
package pipelines
