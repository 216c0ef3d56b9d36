// SPDX-License-Identifier: Apache-2.0

// Package command has the table of Redis commands, and the commands that need no connection.
//
// Each file has the rows of one type, followed by their functions. A function parses its arguments,
// calls the keyspace, and writes one reply or returns an error:
//
//	{Name: "STRLEN", Arity: 2, Flags: ReadOnly, Keys: oneKey, Run: runStrlen,
//		Usage: "key", Summary: "the length of a text"},
//
//	func runStrlen(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
//		text, err := textOf(ks, args[1])
//		if err != nil {
//			return err
//		}
//		w.Int(int64(len(text)))
//		return nil
//	}
//
// The same function serves a client, a transaction, a script, and a member that another one has
// forwarded the command to. All that their dispatchers must know of a command stands in its row; no
// code tests a command's name. COMMAND and the table in docs/reference/redis.md are made from the rows, too.
//
// The arguments are views of the request's buffer, and are overwritten after the command.
package command
