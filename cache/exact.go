// SPDX-License-Identifier: Apache-2.0

package cache

import "errors"

// Errors of regions with Mode=exact.
var (
	// ErrNoMajority: the command was not carried out and never will be; it is safe to repeat.
	ErrNoMajority = errors.New("no majority")
	// ErrInDoubt: the command was sent to the leader and no answer came. It takes effect once
	// or not at all, possibly later.
	ErrInDoubt = errors.New("outcome unknown")
	// ErrFull: the write would exceed MaxObjects or MaxBytes, and nothing may be evicted for it;
	// an exact region never evicts. See also ErrMemory.
	ErrFull = errors.New("region is full")
	// ErrNotRecovered: a recovery is not needed, or would lose less at another member.
	ErrNotRecovered = errors.New("not recovered")
)

// ExactStatus is the Raft group of a region with Mode=exact, as one member sees it.
type ExactStatus struct {
	Group   string        `json:"group,omitempty"`  // "" until this member has joined one
	Leader  string        `json:"leader,omitempty"` // host/service
	Term    uint64        `json:"term"`
	Applied uint64        `json:"applied"` // index of the last log entry applied here
	Members []ExactMember `json:"members"`
	// How many more voters, and how many hosts, can fail at once without the loss of the
	// majority.
	SurvivesVoters int `json:"survives_voters"`
	SurvivesHosts  int `json:"survives_hosts"`

	Problem  string   `json:"problem,omitempty"` // why commands are refused here
	Advice   string   `json:"advice,omitempty"`  // AdviceRecover or AdviceOther for a Problem; "" if that is unknown
	Joining  bool     `json:"joining,omitempty"` // Problem is expected to end by itself
	Pending  string   `json:"pending,omitempty"` // the members that lag, or whose votes are wanted and missing
	Warnings []string `json:"warnings,omitempty"`

	Disk *ExactDisk `json:"disk,omitempty"` // nil without Persist
}

// What the Problem of an exact region advises.
const (
	AdviceRecover = "recover" // a recovery, if the members that it names have ended
	AdviceOther   = "other"
)

// An ExactDisk is the files of one member of an exact region.
type ExactDisk struct {
	Dir     string `json:"dir"`
	Bytes   int64  `json:"bytes"`
	Problem string `json:"problem,omitempty"` // the disk is full, fails or is slow
	Damage  string `json:"damage,omitempty"`  // what was wrong with the files at the start
}

// An ExactMember is a process that holds an exact region.
type ExactMember struct {
	Name      string `json:"name"`              // host/service
	Role      string `json:"role"`              // leader, voter, learner, outside
	Witness   bool   `json:"witness,omitempty"` // it has no copy of the data
	Reachable bool   `json:"reachable"`
	Lag       uint64 `json:"lag"` // committed log entries that it lacks, according to the leader
}
