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

// A Shortage refuses a command that needs more memory than it has at present. The command has had no effect, and may
// run again when so many bytes are reserved for it.
type Shortage struct {
	Bytes   int
	Refusal LimitError // if it does not
}

func (s Shortage) Error() string { return string(s.Refusal) }

// Short returns a Shortage whose refusal has the code ERR.
func Short(bytes int, format string, args ...any) Shortage {
	return Shortage{bytes, LimitError("ERR " + fmt.Sprintf(format, args...))}
}
