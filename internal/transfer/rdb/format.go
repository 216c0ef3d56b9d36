// SPDX-License-Identifier: Apache-2.0

package rdb

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc64"
)

// A Version is that of the format. A server loads the versions of its own line up to its own.
type Version int

// The versions that are written, by the first server that loads them.
const (
	Redis6  Version = 9  // Redis 5 has it too
	Redis7  Version = 10 // adds the counters of streams and their groups
	Valkey8 Version = 11 // and Redis 7.2; adds when a consumer was last active
	Redis74 Version = 12 // adds the lifetimes of hash fields
	Valkey9 Version = 80 // adds them in another way
)

// The newest versions that are read. A type or an opcode that this package does not know is refused in any.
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

// HoldsFieldTTLs reports whether the version has an encoding for them.
func (v Version) HoldsFieldTTLs() bool { return v >= Redis74 }

// Servers names those that load a version that is written.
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

// LowestVersion returns the first version of Redis that holds the value. When consumers were last
// active does not count: a server that loads a file without that takes the time at which they were seen.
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
	typeHashTimesEarly     = 22 // of Redis 7.4's release candidates, as the next is
	typeHashPackTimesEarly = 23
	typeHashTimes          = 24
	typeHashPackTimes      = 25
	typeStreamProducers    = 26
	typeStreamReleased     = 27
	typeArray              = 28

	typeValkeyHashTimes = 22
)

// The opcodes of a file.
const (
	opFirst       = 240 // no type is as large
	opKeyMetadata = 243 // in Valkey: a slot that is being imported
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
	// PartSize is that of the parts of a large value, in which a member counts with memberCost.
	PartSize = 256 << 10
	// MaxWhole bounds a value that is decoded in one piece. A region that is not sequential holds no larger one.
	MaxWhole = 64 << 20
	// MaxPiece bounds what cannot be cut into parts: a member, a compact encoding, or the groups of a stream.
	MaxPiece = 1 << 30
	// maxDatabase is the largest number that a server's setting allows.
	maxDatabase = 1<<31 - 1
	// maxNotes bounds what a Reader keeps about the things that it skips.
	maxNotes = 100
)

const memberCost = 25

// Every error about the input wraps one of these.
var (
	ErrDamaged     = errors.New("damaged")
	ErrUnsupported = errors.New("not supported")
	ErrTooLarge    = errors.New("the value is too large")
)

// ErrFieldTTLs refuses to write a value in a version that would lose a part of it.
var ErrFieldTTLs = errors.New("hash fields have lifetimes, which this version of the format cannot hold")

// jones is the reflected polynomial of Redis's CRC-64.
var jones = crc64.MakeTable(0x95ac9329ac4bc9b5)

// updateSum continues a CRC that, unlike that of package crc64, is inverted neither before nor after.
func updateSum(sum uint64, b []byte) uint64 {
	// Package crc64 builds the tables of its fast loop anew in each call, which pays only for long input.
	const long = 16 << 10
	if len(b) >= long {
		return ^crc64.Update(^sum, jones, b)
	}
	for _, c := range b {
		sum = jones[byte(sum)^c] ^ sum>>8
	}
	return sum
}

// VersionOf returns the newest version that is written and that a server loads, by two fields of its INFO.
// It is 0 if they say nothing.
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
