// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"encoding/binary"
	"slices"
	"strings"
	"unsafe"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// The kinds of the entries of a mapping.
const (
	foreignPrefix = iota
	ownPrefix
	ownDatabase
)

// A Unit is carried out atomically: one command, or a transaction.
type Unit struct {
	Multi    bool
	Watched  []WatchedKey
	Commands [][][]byte // exactly one unless Multi

	// Single is the row of a unit that is one valid command, without watched keys. Only Decode sets it.
	Single *command.Command
	// Watchlist is the source of Watched, or nil. It stays at the origin.
	Watchlist *keyspace.Watchlist
	// byHash says that the command names a script that the other member is expected to have.
	byHash bool
	// request has the unit alone, if Sender.SendInPlace has encoded it.
	request []byte
	// trailer has the replies that follow the unit's own; see Sender.Acknowledge.
	trailer []byte
}

// A WatchedKey must still have its version when a transaction runs.
type WatchedKey struct {
	Name    string // from Target.WatchedName
	Version cache.Stamp
}

// An unitOutcome is the result of a unit.
type unitOutcome struct {
	reply        string
	hits, misses uint64
	publish      [][][]byte // commands that the origin runs after the commit
	retry        [][]byte   // a command that would block, as it is to be repeated
	timeout      uint64     // of that, in ns
}

func (o *unitOutcome) blocks() bool { return len(o.retry) > 0 }

// returned reports whether the unit has not run, because it needs more of its origin.
func (o *unitOutcome) returned() bool { return o.reply == "" && !o.blocks() }

func appendFlag(b []byte, set bool) []byte {
	if set {
		return append(b, 1)
	}
	return append(b, 0)
}

func readFlag(r *valuecodec.Reader) bool { return r.Byte() != 0 }

// appendValue is valuecodec.AppendText for a text of any size.
func appendValue(b []byte, s string) []byte {
	return borrow.Append(binary.AppendUvarint(b, uint64(len(s))), s)
}

func appendArgs(b []byte, args [][]byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(args)))
	for _, arg := range args {
		b = appendValue(b, borrow.String(arg))
	}
	return b
}

// appendWords reads a command. The words are views of the reader's text: commands do not change their bytes.
func appendWords(words [][]byte, r *valuecodec.Reader) [][]byte {
	n := r.Uvarint()
	words = slices.Grow(words, int(min(n, uint64(len(r.Rest)))))
	for ; n > 0 && r.Bad == ""; n-- {
		word := r.Text()
		words = append(words, unsafe.Slice(unsafe.StringData(word), len(word)))
	}
	return words
}

func appendCommands(b []byte, commands [][][]byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(commands)))
	for _, args := range commands {
		b = appendArgs(b, args)
	}
	return b
}

// sizeOf estimates the encoding of units, rather too high: a large request that has to grow is copied.
func sizeOf(units []Unit) int {
	const perUnit, perWord, spare = 8, 2, 32
	size := spare
	for i := range units {
		size += perUnit
		for _, args := range units[i].Commands {
			size += 1 + wire.Size(args) + perWord*len(args)
		}
	}
	return size + size>>13 // a word from 16 KiB on has a longer length
}

func (u *Unit) append(b []byte) []byte { return appendCommands(u.appendHead(b), u.Commands) }

func (u *Unit) appendHead(b []byte) []byte {
	b = appendFlag(b, u.Multi)
	b = binary.AppendUvarint(b, uint64(len(u.Watched)))
	for _, w := range u.Watched {
		b = valuecodec.AppendText(b, w.Name)
		b = valuecodec.AppendStamp(b, w.Version)
	}
	return b
}

// A unitReader reads several units at a time into the same memory.
type unitReader struct {
	units    []Unit
	commands [][][]byte
	words    [][]byte
}

// read returns at least one unit. They are valid until the next call. If r fails, the last is malformed.
func (b *unitReader) read(r *valuecodec.Reader) []Unit {
	b.reset()
	b.readUnit(r)
	for r.Rest != "" && len(b.units) < keyspace.MaxSeries {
		b.readUnit(r)
	}
	return b.units
}

func (b *unitReader) readUnit(r *valuecodec.Reader) {
	u := Unit{Multi: readFlag(r)}
	for n := r.Uvarint(); n > 0 && r.Bad == ""; n-- {
		name := r.Text()
		u.Watched = append(u.Watched, WatchedKey{name, r.Stamp()})
	}
	first, n := len(b.commands), r.Uvarint()
	b.commands = slices.Grow(b.commands, int(min(n, uint64(len(r.Rest)))))
	for ; n > 0 && r.Bad == ""; n-- {
		if len(b.words) >= maxKeptWords { // the earlier commands keep their array, so copying it would double them
			b.words = make([][]byte, 0, maxKeptWords+maxKeptWords/8)
		}
		from := len(b.words)
		b.words = appendWords(b.words, r)
		b.commands = append(b.commands, slices.Clip(b.words[from:]))
	}
	u.Commands = slices.Clip(b.commands[first:])
	b.units = append(b.units, u)
}

// maxKeptWords bounds the memory that stays after a long command.
const maxKeptWords = 4096

// reset drops what refers to the request.
func (b *unitReader) reset() {
	if cap(b.words)+cap(b.commands) > maxKeptWords {
		*b = unitReader{}
	}
	clear(b.units)
	clear(b.commands)
	clear(b.words)
	b.units, b.commands, b.words = b.units[:0], b.commands[:0], b.words[:0]
}

func (o *unitOutcome) append(b []byte) []byte { return o.appendRest(appendValue(b, o.reply)) }

// appendRest appends what follows the reply.
func (o *unitOutcome) appendRest(b []byte) []byte {
	b = binary.AppendUvarint(b, o.hits)
	b = binary.AppendUvarint(b, o.misses)
	b = appendCommands(b, o.publish)
	b = appendArgs(b, o.retry)
	return binary.AppendUvarint(b, o.timeout)
}

// bareOutcome follows the reply in the outcome of most writes.
const bareOutcome = "\x00\x00\x00\x00\x00"

func readOutcome(r *valuecodec.Reader) (o unitOutcome) {
	o.reply = r.Text()
	if rest, bare := strings.CutPrefix(r.Rest, bareOutcome); bare {
		r.Rest = rest
		return o
	}
	o.hits = r.Uvarint()
	o.misses = r.Uvarint()
	for n := r.Uvarint(); n > 0 && r.Bad == ""; n-- {
		o.publish = append(o.publish, appendWords(nil, r))
	}
	o.retry = appendWords(nil, r)
	o.timeout = r.Uvarint()
	return o
}

// firstOutcome reads the reply to a request of one unit.
func firstOutcome(reply []byte) unitOutcome {
	return readOutcome(&valuecodec.Reader{Rest: borrow.String(reply)})
}

// ReplyOf returns the reply to a request of one unit that is answered after Executor.Handle has returned.
func ReplyOf(text []byte) []byte {
	o := unitOutcome{reply: borrow.String(text)}
	return o.append(nil)
}

// AppendReturned adds the outcome of a unit that goes to Client.Returned.
func AppendReturned(reply []byte) []byte { return new(unitOutcome).append(reply) }

// ReplaceLast returns a reply in which the last unit has another answer.
func ReplaceLast(reply []byte, replace func(old string) string) (b []byte) {
	for in := (valuecodec.Reader{Rest: borrow.String(reply)}); in.Rest != ""; {
		o := readOutcome(&in)
		if in.Rest == "" {
			o.reply = replace(o.reply)
		}
		b = o.append(b)
	}
	return b
}
