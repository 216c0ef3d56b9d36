// SPDX-License-Identifier: Apache-2.0

// Package formats checks that the working tree opens everything that any release has stored.
//
// Each archive in testdata holds the files that one release has written under write.sh, by scenario
// and host. The archives never change. The tests start clusters on those files in virtual time, a
// minute after they were written, and compare the data with the literal values in keys_test.go.
//
//	282077b   disk tier, version 1
//	513e499   collections, and TTLs with versions of their own; the members of exact regions
//	c582e3b   snapshot, log and Raft files, version 1; TTLs of hash fields, consumer groups
//	7ef80dee  snapshot and log, version 2; views, settings, users, restore points; backing tier
//	173fc03f  log frame 7, rotated secrets, tier notes 1 to 3
//	86bf055d  tier positions: log mark 5 and tier note 4
//	ac8f50ed  crash notes
//	a7161a0a  function libraries, the SQL witness's setting and table
//	5c49f551  peer files, released stream entries
//	e2c1e59c  exact regions as databases; the last release whose databases have disk tiers
//
// 5c49f551-raft.zip holds exact regions on three hosts whose files differ, for raft_test.go.
//
// Releases up to 173fc03f also stored Java keys in older encodings. CONTRIBUTING.md explains how to
// add a release.
package formats
