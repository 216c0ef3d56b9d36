// SPDX-License-Identifier: Apache-2.0

package wire

import "fmt"

// An Error is an error reply as the client gets it. It begins with its code, such as ERR.
type Error string

func (e Error) Error() string { return string(e) }

// A LimitError is an Error that refuses a request for its size. The server counts these.
type LimitError string

func (e LimitError) Error() string { return string(e) }

// OverLimit returns a LimitError with the code ERR.
func OverLimit(format string, args ...any) error {
	return LimitError("ERR " + fmt.Sprintf(format, args...))
}

// A Room limits the memory of several buffers together.
type Room interface {
	// Reserve reports whether the buffer may grow to a size.
	Reserve(size int) bool
}

// ErrNoRoom says that a Room has refused a buffer.
const ErrNoRoom = LimitError("OOM other clients hold the share of 'maxmemory' for requests and replies: try again")

// NoRoomToWork refuses a command that would take a host past the most memory that it may use.
func NoRoomToWork(bytes int) error {
	return LimitError(fmt.Sprintf("OOM the command needs at least %d MiB to work in, for which a host has no room: %s", max(bytes>>20, 1), Remedy))
}

// Remedy ends every refusal for lack of working memory. A host may lack it by its maxmemory or by the system's limit.
const Remedy = "split it into smaller ones, or raise maxmemory and leave memory free beside it"
