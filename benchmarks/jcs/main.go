// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Command jcs measures cache regions and exact regions, beside JCS and other caches. Run it in a clone, on Linux:
//
//	go run ./benchmarks/jcs              lists the scenarios
//	go run ./benchmarks/jcs e2e          runs one
//	go run ./benchmarks/jcs compare -h   lists its flags
//
// A system that is embedded as a library runs in a driver: a process that answers the questions of protocol.go, in Go
// (driver.go) or in Java (java/src/peers). Every node of Lateral, in a driver or in this process, is opened by node.go.
package main

import (
	"log"
	"os"

	"lateral/benchmarks/internal/harness"
)

func scenarios() []harness.Scenario {
	return []harness.Scenario{
		{Name: "compare", About: "beside JCS, Hazelcast, Infinispan and Redis: speed, memory, a partition, a kill -9", Job: new(compareJob)},
		{Name: "mixed", About: "in one cluster with Java nodes of each generation of JCS", Job: new(mixedJob)},
		{Name: "recovery", About: "how soon puts reach a peer that was killed, beside JCS", Job: new(recoveryJob)},
		{Name: "e2e", About: "replication between processes: throughput, latency, stalled links, TLS", Job: new(e2eJob)},
		{Name: "pipelines", About: "pipelines of SET into the stock session region, beside Valkey with WAIT", Job: new(pipelinesJob)},
		{Name: "join", About: "filling an empty node, and the bytes of a sync", Job: new(joinJob)},
		{Name: "scale", About: "what a mesh costs as it grows", Job: new(scaleJob)},
		{Name: "million", About: "one node with millions of elements: memory, collector, gets, disk tier", Job: new(millionJob)},
		{Name: "trace", About: "hits and speed of a local region; with go run -tags otter, beside otter", Job: new(traceJob)},
		{Name: "exact", About: "an exact region beside Redis, etcd and Hazelcast's CP subsystem", Dir: "/dev/shm", Job: new(exactJob)},
	}
}

func main() {
	if len(os.Args) < 2 || os.Args[1] != driverCommand {
		harness.Main("jcs", scenarios())
		return
	}
	if err := serve(os.Args[2:], os.Stdin, os.Stdout); err != nil {
		log.Fatal(err)
	}
}
