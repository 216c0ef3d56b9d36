// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"encoding/binary"
	"unsafe"

	"lateral/cache"
	"lateral/internal/valuecodec"
)

// A request to the leader of an exact region is a text with the client's settings (see
// client.settings), then units. The reply has the outcomes of the first of them, at least one.

// A unit is carried out atomically: one command, or a transaction.
type unit struct {
	multi    bool
	watched  []watchedKey
	commands [][][]byte
}

type watchedKey struct {
	name    string
	version cache.Stamp
}

type outcome struct {
	answer       string
	hits, misses uint64
	publish      [][][]byte // commands that the origin runs after the commit
	retry        [][]byte   // of a command that would block
	timeout      uint64     // of that, in ns
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

func appendList[T any](b []byte, list []T, each func([]byte, T) []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, v := range list {
		b = each(b, v)
	}
	return b
}

func readList[T any](r *valuecodec.Reader, each func(*valuecodec.Reader) T) []T {
	n := r.Uvarint()
	list := make([]T, 0, min(n, 16))
	for ; n > 0 && r.Bad == ""; n-- {
		list = append(list, each(r))
	}
	return list
}

func appendArgs(b []byte, args [][]byte) []byte {
	return appendList(b, args, func(b, arg []byte) []byte { return valuecodec.AppendText(b, text(arg)) })
}

// readArgs returns views of the reader's text. Commands do not change their arguments.
func readArgs(r *valuecodec.Reader) [][]byte {
	return readList(r, func(r *valuecodec.Reader) []byte {
		arg := r.Text()
		return unsafe.Slice(unsafe.StringData(arg), len(arg))
	})
}

func (u *unit) append(b []byte) []byte {
	b = appendList(appendBool(b, u.multi), u.watched, func(b []byte, w watchedKey) []byte {
		return valuecodec.AppendStamp(valuecodec.AppendText(b, w.name), w.version)
	})
	return appendList(b, u.commands, appendArgs)
}

func readUnit(r *valuecodec.Reader) unit {
	return unit{r.Byte() != 0, readList(r, func(r *valuecodec.Reader) watchedKey { return watchedKey{r.Text(), r.Stamp()} }), readList(r, readArgs)}
}

func (o *outcome) append(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(valuecodec.AppendText(b, o.answer), o.hits), o.misses)
	return binary.AppendUvarint(appendArgs(appendList(b, o.publish, appendArgs), o.retry), o.timeout)
}

func readOutcome(r *valuecodec.Reader) outcome {
	return outcome{r.Text(), r.Uvarint(), r.Uvarint(), readList(r, readArgs), readArgs(r), r.Uvarint()}
}
