// SPDX-License-Identifier: Apache-2.0

package rdb

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc64"
)

// A Version is an RDB format version. A server loads its own version and the earlier versions of
// its own line, Redis or Valkey.
type Version int

// The versions that this package can write, named after a server that loads them.
const (
	Redis6  Version = 9  // also used by Redis 5
	Redis7  Version = 10 // adds the counters of streams and their groups
	Valkey8 Version = 11 // also Redis 7.2; adds the time when a consumer was last active
	Redis74 Version = 12 // adds hash field TTLs
	Valkey9 Version = 80 // adds hash field TTLs in Valkey's encoding
)

// The newest versions that this package reads. Unknown types and opcodes are rejected in every
// version.
const (
	newestRedis  Version = 15
	newestValkey Version = 81
)

func (v Version) ofValkey() bool { return v >= Valkey9 }

func (v Version) known() bool {
	if v.ofValkey() {
		return v <= newestValkey
	}
	return v >= 1 && v <= newestRedis
}

// HoldsFieldTTLs reports whether the version can store hash field TTLs.
func (v Version) HoldsFieldTTLs() bool { return v >= Redis74 }

// Servers describes the servers that can load v, which must be one of the writable versions.
func (v Version) Servers() string {
	switch v {
	case Redis6:
		return "Redis 5 or later, and Valkey"
	case Redis7:
		return "Redis 7 or later, and Valkey"
	case Valkey8:
		return "Redis 7.2 or later, and Valkey"
	case Redis74:
		return "Redis 7.4 or later, but not Valkey"
	}
	return "Valkey 9 or later, but not Redis"
}

// LowestVersion returns the oldest Redis format version that can represent the value. It ignores
// the consumers' last-active times, because a server substitutes the last-seen time if they are
// missing.
func (v *Value) LowestVersion() Version {
	switch {
	case v.Kind == Stream:
		return Redis7
	case v.HasFieldTTLs():
		return Redis74
	}
	return Redis6
}

// The types of values.
const (
	typeString             = 0
	typeList               = 1
	typeSet                = 2
	typeSortedText         = 3
	typeHash               = 4
	typeSorted             = 5
	typeModuleOld          = 6
	typeModule             = 7
	typeHashZipmap         = 9
	typeListZiplist        = 10
	typeSetIntset          = 11
	typeSortedZiplist      = 12
	typeHashZiplist        = 13
	typeListZiplists       = 14
	typeStream             = 15
	typeHashListpack       = 16
	typeSortedListpack     = 17
	typeListListpacks      = 18
	typeStreamCounted      = 19
	typeSetListpack        = 20
	typeStreamActive       = 21
	typeHashTimesEarly     = 22 // this and the next type are from the Redis 7.4 release candidates
	typeHashPackTimesEarly = 23
	typeHashTimes          = 24
	typeHashPackTimes      = 25
	typeStreamProducers    = 26
	typeStreamReleased     = 27
	typeArray              = 28
	typeHashTemplate       = 29 // the first of four encodings

	typeValkeyHashTimes = 22
)

// The opcodes of a file.
const (
	opFirst       = 240 // bytes from here up are opcodes, not value types
	opKeyMetadata = 243 // in Valkey, this opcode instead marks a slot that is being imported
	opSlotInfo    = 244
	opFunction    = 245
	opFunctionOld = 246
	opModuleData  = 247
	opIdle        = 248
	opFrequency   = 249
	opAux         = 250
	opResize      = 251
	opExpiresMs   = 252
	opExpires     = 253
	opSelect      = 254
	opEnd         = 255
)

const (
	// PartSize is the approximate size in bytes of each part of a large value. A member counts as
	// its bytes plus memberCost.
	PartSize = 256 << 10
	// MaxWhole bounds a value that is decoded in one piece. Regions that cannot take a value in
	// parts hold nothing larger.
	MaxWhole = 64 << 20
	// MaxPiece bounds the items that cannot be split into parts: one member, a compact encoding, or
	// the groups of a stream.
	MaxPiece = 1 << 30
	// maxDatabase is the largest database number that a server's databases setting allows.
	maxDatabase = 1<<31 - 1
	// maxNotes bounds the notes about skipped content, so that a file cannot make a Reader
	// accumulate them without limit.
	maxNotes = 100
)

const memberCost = 25

// The errors for a value or file that cannot be decoded wrap one of these. See also ErrAppendOnly
// and ErrPayload.
var (
	ErrDamaged     = errors.New("damaged")
	ErrUnsupported = errors.New("not supported")
	ErrTooLarge    = errors.New("the value is too large")
)

// ErrFieldTTLs is returned when a hash with field TTLs is written in a version that cannot store
// them.
var ErrFieldTTLs = errors.New("hash fields have lifetimes, which this version of the format cannot hold")

// jones is the reflected polynomial of Redis's CRC-64.
var jones = crc64.MakeTable(0x95ac9329ac4bc9b5)

// updateSum adds b to a Redis CRC-64. Unlike package crc64, Redis does not invert the sum before
// and after.
func updateSum(sum uint64, b []byte) uint64 {
	// Package crc64 rebuilds the tables for its fast loop on each call, which pays off only for
	// long input.
	const long = 16 << 10
	if len(b) >= long {
		return ^crc64.Update(^sum, jones, b)
	}
	for _, c := range b {
		sum = jones[byte(sum)^c] ^ sum>>8
	}
	return sum
}

// VersionOf returns the newest writable version that a server can load, given the redis_version and
// valkey_version fields of its INFO. It returns 0 if they do not contain a version.
func VersionOf(redisVersion, valkeyVersion string) Version {
	var major, minor int
	fmt.Sscanf(cmp.Or(valkeyVersion, redisVersion), "%d.%d", &major, &minor)
	switch release := 100*major + minor; {
	case release == 0:
		return 0
	case valkeyVersion != "" && major >= 9:
		return Valkey9
	case valkeyVersion == "" && release >= 704:
		return Redis74
	case release >= 702:
		return Valkey8
	case major == 7:
		return Redis7
	}
	return Redis6
}
