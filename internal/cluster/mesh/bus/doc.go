// SPDX-License-Identifier: Apache-2.0

// Package bus connects the Redis servers of all nodes: it carries their messages, the numbers of their subscribers,
// and their requests to each other.
//
// Each node sends each other one a stream of records, which that acknowledges when it has handled them. No queue
// drops a record of a linked peer. The callers bound the queues, because they wait for the acknowledgements before they
// answer a client. So a subscription counts on all nodes once it is confirmed, and a message goes only where it is wanted.
// A peer that stays silent meanwhile loses its link (silence.go).
//
// Messages are numbered, and a link that returns at once continues where the last one ended. After a longer break, or
// a gap in the numbers, the Server is told that its subscribers may have missed some. So it is before a message
// that may have overtaken an earlier one of its publisher, which has left from another node (overtaking.go), and when
// a peer returns or ends that has not learned of a subscription (topics.go).
// A node skips a large message that it has no memory for, and tells the Server its topic (record.go).
// While a node restarts, its peers record the topics that its subscribers miss (restart.go). A process that has served
// clients before its first link with a peer makes up for that then (meeting.go). Light hosts without a link with each other
// send through the primary (spokes.go).
//
// # Format
//
//	74 bus       records; the name and the body of the last may continue in the next frames
//	75 bus-ack   uvarint count of the further records that were handled
//
// A record is a byte for its kind, three uvarints (a number, and the lengths of name and body), the name and the body.
//
//	kind         byte  number              name                 body
//	open         1     messages before it  of their numbering
//	subscribers  2     their count         topic
//	complete     3                                                    all subscribers have been reported
//	serving      4                                                    the node has a Server
//	message      5                         topic                text
//	request      6     id; 0 for no reply  verb                 text
//	reply        7     id                                       text
//	holding      8                                                    see Bus.Holding
package bus
