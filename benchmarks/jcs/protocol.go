// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import "time"

// The questions that driver.go and java/src/peers/Driver.java both answer, one
// line each, after a first line "ready". Times that are given are in ms, times
// that are answered in ns. A key has one writing thread: the last put is known.
//
//	fill RUN THREADS KEYS SIZE MS MAX        put for MS, at most MAX       → ns, puts of each thread
//	settle RUN THREADS KEYS QUIET MAX DROPS N…  wait for the last of these puts; DROPS: none is as good → good, all, ns
//	bulk N SIZE                              put N keys, the quickest way   → ns
//	prime N SIZE                             read N keys from their source  → how many are there now
//	seed N SIZE RATE                         put old values                 → ok
//	ready N MAX                              have N of them in memory       → how many
//	paced RATE N SIZE                        put new ones                   → wall clock before and after each
//	poll N MAX DROPS                         read until they are not old    → of each: last time an old one was asked for and had, first time not (-1: never)
//	gets THREADS KEYS MS                     read random keys               → reads, ns, misses
//	heap                                     collect garbage                → bytes in use
//	write RUN KEYS RATE MS SIZE EVERY FROM   put random keys of FROM, FROM+EVERY, … → puts, errors, ns of the longest, wall clock after the first (-1: none)
//	last                                     what write has put             → the last of each key, -1 for none
//	dump KEYS                                what can be read               → RUN:NUMBER of each key, - for none
//	acked FILE SIZE                          put until killed, acknowledged; their number is in FILE → ok
//	survive N                                of these                       → how many cannot be read
//	burst RUN PUTS KEYS SIZE                 put values that are made beforehand → ns
//	reset RUN                                count arrivals of RUN from here → ok
//	arrived N QUIET MAX                      wait for N arrivals            → how many came, ns since the last
//	has KEY                                  put it                         → ok
//	one KEY                                  get it                         → ns, 1 if it was there
//
// Only a node of Lateral answers these (driver_arrivals.go):
//
//   - "digest" gives the region's digest and its number of elements, and ends a profile.
//   - "filled" waits until the node is ready. It gives its elements, and those and the bytes that syncs have brought and taken.
//   - "await KEY" waits until the key is there.
//   - "profile FILE" begins a CPU profile.

// ordinary is how long a question may take that has no time of its own.
const ordinary = time.Minute
