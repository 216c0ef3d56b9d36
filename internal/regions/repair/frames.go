// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"lateral/internal/base/role"
	"lateral/internal/cluster/mesh"
)

// The frames of the sync protocol, in the notation of package mesh. "sync" and "round" stand for
// the number of the sync or round that a frame belongs to.
//
//	11 root      uvarint sync; text region; 2 × uvarint: bucket range [from, to); byte level and uint64 salt of the requested sketch; 2 × uint64: the sender's checksum of the range
//	12 same      uvarint sync
//	13 cells     uvarint sync; byte level; 3 << level × uint64: the sender's sketch
//	14 on        uvarint sync: requests one more frame of keys
//	15 keys      uvarint sync; (text key, uint64 time and uint64 node of the version) …
//	16 want      uvarint sync; texts: keys
//	17 elements  text region; records, whose region number is ignored
//	18 next      uvarint sync: ends the keys, the elements for one want frame, or a bootstrap chunk
//	19 which     uvarint sync; uint64 …: hashes of elements that the receiver has and the sender lacks
//	22 round     uvarint round; uint64 number of the sender's next change: the sender starts comparing all regions
//	23 end       uvarint round: all regions have been compared, and the sender has sent its elements
//	24 ended     uvarint round: those elements have been merged
//	33 fill      uvarint sync; text region; 2 × uvarint: bucket range [from, to): requests all elements in the range
//	34 share     uvarint sync; uvarint number of elements that follow
//	35 later     uvarint sync: the sender is itself being bootstrapped, or is empty
//	51 coverage  text region; byte flags (1: the region serves clients, and is complete; 2: it has evicted, and keeps no files;
//	             4: a merge may have hidden elements from the receiver's current sync);
//	             uint64 time of the newest write in the sender's files while it lacks other members' files, else 0;
//	             text: JSON list of the members whose files the sender lacks (name, until, missing), or empty;
//	             byte (1: some data was restored from files); uint64 time of the newest evicted version;
//	             (uint64 time, uint64 writer) …: the sender has received each writer's changes up to that time
const (
	frameRoot     mesh.FrameType = 11                 // asker: checksum of a range of a region
	frameSame     mesh.FrameType = 12                 // answerer: the checksums are equal
	frameCells    mesh.FrameType = 13                 // answerer: sketch from which the differences can be decoded
	frameOn       mesh.FrameType = 14                 // asker: requests one more frame of keys
	frameKeys     mesh.FrameType = 15                 // answerer: keys and versions for the requested hashes
	frameWant     mesh.FrameType = 16                 // asker: keys whose elements the asker needs
	frameElements mesh.FrameType = mesh.FrameElements // either side: elements
	frameNext     mesh.FrameType = 18                 // answerer: the current step is complete
	frameWhich    mesh.FrameType = 19                 // asker: hashes that only the answerer has
	frameRound    mesh.FrameType = 22                 // asker: starts comparing all regions
	frameEnd      mesh.FrameType = 23                 // asker: all regions have been compared
	frameEnded    mesh.FrameType = 24                 // answerer: the asker's elements have been merged
	frameFill     mesh.FrameType = 33                 // asker: requests all elements in a range of buckets, for a bootstrap
	frameShare    mesh.FrameType = 34                 // answerer: number of elements that follow, for a bootstrap
	frameLater    mesh.FrameType = 35                 // answerer: its region is empty or being bootstrapped
	frameCoverage mesh.FrameType = 51                 // either side: which writes a region has received
)

func (rp *Repairer) frames() []mesh.Frame {
	queue := mesh.With(rp.linkOf, (*link).queueSync)
	return []mesh.Frame{
		{Type: frameRoot, Name: "root", Needs: role.Any, Receive: queue},
		{Type: frameSame, Name: "same", Needs: role.Any, Receive: queue},
		{Type: frameCells, Name: "cells", Needs: role.Any, Limit: mesh.MaxSketchFrame, Receive: queue},
		{Type: frameOn, Name: "on", Needs: role.Any, Receive: queue},
		{Type: frameKeys, Name: "keys", Needs: role.Any, Limit: mesh.MaxListFrame, Receive: queue},
		{Type: frameWant, Name: "want", Needs: role.Any, Limit: mesh.MaxListFrame, Receive: queue},
		{Type: frameNext, Name: "next", Needs: role.Any, Receive: queue},
		{Type: frameWhich, Name: "which", Needs: role.Any, Limit: mesh.MaxSketchFrame, Receive: queue},
		{Type: frameRound, Name: "round", Needs: role.Any, Receive: queue},
		{Type: frameEnd, Name: "end", Needs: role.Any, Receive: queue},
		{Type: frameEnded, Name: "ended", Needs: role.Any, Receive: queue},
		{Type: frameFill, Name: "fill", Needs: role.Any, Receive: queue},
		{Type: frameShare, Name: "share", Needs: role.Any, Receive: queue},
		{Type: frameLater, Name: "later", Needs: role.Any, Receive: queue},
		{Type: frameElements, Name: "elements", Needs: role.Any, Limit: mesh.MaxDataFrame, Receive: mesh.With(rp.linkOf, (*link).receiveElements)},
		{Type: frameCoverage, Name: "coverage", Needs: role.Any, Receive: mesh.With(rp.linkOf, (*link).receiveCoverage)},
	}
}
