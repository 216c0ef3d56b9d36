// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"encoding/binary"

	"lateral/internal/base/borrow"
	"lateral/internal/base/commandcodec"
	"lateral/internal/base/valuecodec"
)

// An annex is the extra data of a BoundRequest, sent at the end of its settings.
type annex struct {
	reports   readReport
	protocols string // the RESP version of each command: the byte 2 or 3
	watched   string // the watched keys and their versions, from Watchlist.AppendOrdered
	export    string // the sender's database map and keys, from Export.Encode
}

// A readReport says what the result of a request must report about the keys that were read. The
// values are part of the wire format.
type readReport byte

const (
	reportsNothing  readReport = iota
	reportsVersions            // for client-side caching; see keyspace.Key.AppendVersion
	reportsWatched             // for WATCH; see keyspace.AppendWatched
)

func (a *annex) append(b []byte) []byte {
	b = valuecodec.AppendText(append(b, byte(a.reports)), a.protocols)
	return append(valuecodec.AppendText(b, a.watched), a.export...)
}

func decodeAnnex(s string) (annex, error) {
	in := valuecodec.Reader{Rest: s}
	a := annex{reports: readReport(in.Byte()), protocols: in.Text(), watched: in.Text()}
	a.export = in.Rest
	return a, commandcodec.ReadError(&in)
}

// A boundResult is the primary's answer to a BoundRequest.
type boundResult struct {
	// keys that the sender must add and resend; if not empty, the request had no effect
	missing string
	writes  string // the writes that the sender must apply to its own regions
	reply   string
	parts   []resultPart // one per command, or none if the commands did not run
	failure string       // error reply from a wait after the commit; it replaces reply
}

// A resultPart is the part of a boundResult that belongs to one command.
type resultPart struct {
	from int // offset of the command's reply in boundResult.reply
	// the keys that the command read, with their versions; see readReport
	reads []byte
}

// encode encodes the result without its failure field, which is appended later if a wait fails.
func (r *boundResult) encode() []byte {
	b := valuecodec.AppendText(valuecodec.AppendText(nil, r.missing), r.writes)
	b = binary.AppendUvarint(valuecodec.AppendText(b, r.reply), uint64(len(r.parts)))
	for _, p := range r.parts {
		b = valuecodec.AppendText(binary.AppendUvarint(b, uint64(p.from)), borrow.String(p.reads))
	}
	return b
}

func decodeResult(s string, commands int) (boundResult, error) {
	in := valuecodec.Reader{Rest: s}
	r := boundResult{missing: in.Text(), writes: in.Text(), reply: in.Text()}
	n := in.Uvarint()
	if n != 0 && n != uint64(commands) {
		in.Fail("a wrong number of replies")
	}
	for previous := uint64(0); n > 0 && in.Bad == ""; n-- {
		from := in.Uvarint()
		if from < previous || from > uint64(len(r.reply)) {
			in.Fail("a reply out of place")
		}
		r.parts, previous = append(r.parts, resultPart{int(from), []byte(in.Text())}), from
	}
	r.failure = in.Rest
	return r, commandcodec.ReadError(&in)
}

// replyOf returns the reply of one command.
func (r *boundResult) replyOf(i int) string {
	if i == len(r.parts)-1 {
		return r.reply[r.parts[i].from:]
	}
	return r.reply[r.parts[i].from:r.parts[i+1].from]
}
