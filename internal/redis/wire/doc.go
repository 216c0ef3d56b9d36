// SPDX-License-Identifier: Apache-2.0

// Package wire is the server side of the codec of the Redis protocol, RESP2 and RESP3: it
// reads requests from a stream and appends replies to a buffer. It knows no commands.
// Code that reads replies, or passes requests on, parses their lines with CutHeader.
// The usual library, tidwall/redcon, has no RESP3 and no limit on its read buffer.
//
// A request is an array of bulk strings,
//
//	*2\r\n$3\r\nGET\r\n$1\r\nk\r\n
//
// or inline: a line of words separated by spaces, as typed in a terminal, with quotes around a
// word that contains spaces or escapes:
//
//	SET k "two words"\r\n
//
// Replies are those of the protocol's specification
// (https://redis.io/docs/latest/develop/reference/protocol-spec/). In RESP2, the types that
// only RESP3 has are written as Redis does: a map as an array of twice the length, a push as
// an array, a double as a bulk string, and null as a null string or a null array, depending on
// the context.
//
// # Limits
//
// A declared length is compared with its limit before memory is allocated for it, and buffers
// grow as bytes arrive: a client that declares 64 MiB and sends ten bytes takes the memory of
// ten bytes. Unauthenticated clients have the lower limits that Redis sets for them. The
// constants are in reader.go.
package wire
