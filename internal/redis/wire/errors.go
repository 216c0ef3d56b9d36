// SPDX-License-Identifier: Apache-2.0

package wire

import "fmt"

// An Error is the text of an error reply. It begins with its code, such as ERR.
type Error string

func (e Error) Error() string { return string(e) }

// A LimitError is an error reply that refuses a request because of its size. The server counts
// these errors separately.
type LimitError string

func (e LimitError) Error() string { return string(e) }

// OverLimit returns a LimitError with the code ERR.
func OverLimit(format string, args ...any) error {
	return LimitError("ERR " + fmt.Sprintf(format, args...))
}

// A Room is a memory budget that several buffers share.
type Room interface {
	// Reserve reports whether the buffer may grow to size bytes.
	Reserve(size int) bool
}

// ErrNoBufferMemory means that the shared memory budget (a Room) has refused to let a buffer grow.
const ErrNoBufferMemory = LimitError("OOM other clients hold the share of 'maxmemory' for requests and replies: try again")

// NoWorkingMemory returns the error for a command that needs more working memory than a host can
// provide.
func NoWorkingMemory(bytes int) error {
	return LimitError(fmt.Sprintf("OOM the command needs at least %d MiB of working memory, which a host does not have free: %s", max(bytes>>20, 1), Remedy))
}

// Remedy is the advice at the end of errors about insufficient working memory. The cause may be
// maxmemory or the system's memory limit.
const Remedy = "split it into smaller ones, or raise maxmemory and leave additional memory free"
