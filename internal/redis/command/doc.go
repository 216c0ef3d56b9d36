// SPDX-License-Identifier: Apache-2.0

// Package command defines the table of Redis commands, and implements the commands that do not need
// the client's connection.
//
// Each data type has its own files, which start with rows of the table and continue with the
// functions that the rows refer to. A function parses its arguments, calls the keyspace, and either
// writes one reply or returns an error:
//
//	{Name: "STRLEN", Arity: 2, Flags: ReadOnly | Determined, Keys: oneKey, Run: runStrlen,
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
// The same function runs a command for a client, a transaction, a script, or another host that has
// forwarded the command. Everything that these dispatchers need to know about a command is in its
// row, so they do not test command names. The replies of COMMAND and the table in
// docs/reference/redis.md are also generated from the rows.
//
// Arguments point into the request buffer, which is overwritten after the command. Copy an argument
// to keep it.
//
// A good reading order is:
//
//   - command.go: the fields and flags of a row
//   - table.go: how the rows are assembled and looked up
//   - runner.go: how a command or a transaction is run, and how errors become replies
//   - strings.go: typical commands, such as GET and SET
//   - members.go: the helpers shared by the collection commands
//   - scripts.go: EVAL, and how a script calls commands
//   - functions.go: FCALL and FUNCTION
package command
