// SPDX-License-Identifier: Apache-2.0

// Package capacity measures what a memory limit holds, on two default hosts and on Valkey 9 with a replica and
// appendonly. It needs root.
//
//	LATERAL_FULL=1 go test -v -timeout 0 ./benchmarks/capacity [-mib 1024]
//
// TestCapacity writes each shape of data until the first refusal, and then replaces it by values of another size. It
// fails below 0.8 of Valkey's writes per resident byte. TestPeaks fails if a full host passes its limit during a
// backup, a snapshot, a fill, an import or a restart. Resident is the peak (VmHWM) of the larger process,
// without Valkey's forked children.
package capacity
