// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"encoding/binary"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// The executing host measures each unit, and returns the result in the unit's outcome. It counts
// nothing itself. The origin records a measurement when it delivers the outcome, which it does once,
// however often it has sent the unit.

// The values of unitOutcome.time, if the unit does not block.
const (
	// untimed is the time of an outcome that was not measured.
	untimed = iota
	// timedWithNext means that the unit shares a command.Lap with the next unit.
	timedWithNext
	// timeOffset is added to the nanoseconds of a lap, in the outcome of the lap's last unit.
	timeOffset
)

func encodeTime(took time.Duration) uint64 { return timeOffset + uint64(max(took, 0)) }

// A Measurement is what the executing host has measured for one unit.
type Measurement struct {
	time   uint64 // see untimed
	report string // an encoded command.Report, or ""
}

func (o *unitOutcome) measurement() Measurement { return Measurement{o.time, o.report} }

// hasErrors reports whether the report counts the unit's errors. The error replies must then not be
// counted again when they are written.
func (m Measurement) hasErrors() bool { return len(m.report) > 1 && m.report[1] != 0 }

func appendReport(b []byte, r *command.Report) []byte {
	b = binary.AppendUvarint(appendFlag(b, r.Rejected), uint64(len(r.Errors)))
	for _, e := range r.Errors {
		b = binary.AppendUvarint(valuecodec.AppendText(b, e.Code), uint64(e.Count))
	}
	for i := range r.Nested {
		b = appendSample(b, &r.Nested[i])
	}
	for _, a := range r.Actions {
		b = appendSample(b, &command.Sample{Command: actionSample, Summary: []string{a.Kind, a.Subject, strconv.FormatUint(a.Time, 10)}})
	}
	return b
}

// actionSample is the command of a sample that holds a keyspace.Action in its Summary.
var actionSample = &command.Command{Name: "#action"}

func appendSample(b []byte, s *command.Sample) []byte {
	b = binary.AppendUvarint(b, uint64(s.Position))
	if s.Position == 0 {
		b = valuecodec.AppendText(b, s.Command.Name)
	}
	for _, n := range [...]int64{int64(s.Count), int64(s.Took), int64(s.Failed), int64(s.Rejected), int64(len(s.Summary))} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	for _, word := range s.Summary {
		b = valuecodec.AppendText(b, word)
	}
	return b
}

// recordAction passes the words of an actionSample to the client, unless they are malformed.
func (s *Sender) recordAction(words []string) {
	if len(words) != 3 {
		return
	}
	if at, err := strconv.ParseUint(words[2], 10, 64); err == nil {
		s.client.RecordAction(keyspace.Action{Kind: words[0], Subject: words[1], Time: at})
	}
}

// readSample decodes a sample of a report. queued is the client's transaction, if any. The sample has
// no Command if this host does not know the command.
func readSample(r *valuecodec.Reader, table *command.Table, queued []command.Request) command.Sample {
	s := command.Sample{Nested: true}
	var args [][]byte
	switch position := r.Uvarint(); {
	case position == 0:
		if name := r.Text(); name == actionSample.Name {
			s.Command = actionSample
		} else {
			s.Command = table.Lookup(borrow.Bytes(name))
		}
	case position <= uint64(len(queued)):
		s.Position, s.Command, args = int(position), queued[position-1].Command, queued[position-1].Args
	}
	s.Count, s.Took = readCount(r), time.Duration(r.Uvarint64()&^(1<<63))
	s.Failed, s.Rejected = readCount(r), readCount(r)
	words := r.Uvarint()
	if words > command.MaxSummaryWords {
		r.Fail("too many words")
	}
	for ; words > 0 && r.Bad == ""; words-- {
		s.Summary = append(s.Summary, strings.Clone(r.Text()))
	}
	if s.Count == 1 {
		s.Args = args
	}
	return s
}

func readCount(r *valuecodec.Reader) int { return int(min(r.Uvarint64(), 1<<31-1)) }

// requestOf returns the request that the client has sent for a unit: EXEC, or the unit's command
// before it was prepared for forwarding.
func (s *Sender) requestOf(u *Unit) command.Request {
	switch {
	case u.Multi:
		return command.Request{Command: s.runner.Table.Lookup([]byte("EXEC"))}
	case len(u.Requests) > 0:
		return u.Requests[0]
	case u.Single != nil:
		return command.Request{Command: u.Single, Args: u.Commands[0]}
	}
	return command.Request{Command: s.runner.Table.Lookup(u.Commands[0][0]), Args: u.Commands[0]}
}

// Record passes the measurement of a unit to the client's statistics. reply is what the client gets.
// local holds the samples of a transaction's commands that have run on this host instead, in order.
func (s *Sender) Record(u *Unit, m Measurement, reply string, local []command.Sample) {
	if s.Repeating {
		return
	}
	q, failed, rejected := s.requestOf(u), strings.HasPrefix(reply, "-"), false
	if m.report != "" {
		rejected = s.recordReport(u, m.report, local)
	}
	if s.lap.Command != q.Command {
		s.lap = command.Lap{}
	}
	if rejected {
		s.recordRejected(u)
	} else {
		s.lap.Add(q.Command, 1, failed)
	}
	switch m.time {
	case timedWithNext:
	case untimed:
		s.lap.Untimed = true
		s.lap.Close(s.client, 0, nil, 0)
	default:
		s.lap.Close(s.client, time.Duration((m.time-timeOffset)&^(1<<63)), q.Args, len(reply))
	}
}

// recordReport records the errors and the nested commands of a unit, and reports whether the unit
// was refused. It ignores the rest of a malformed report.
func (s *Sender) recordReport(u *Unit, report string, local []command.Sample) (rejected bool) {
	r := valuecodec.Reader{Rest: report}
	rejected = readFlag(&r)
	for n := r.Uvarint(); n > 0 && r.Bad == ""; n-- {
		if e := (command.ErrorCount{Code: r.Text(), Count: readCount(&r)}); r.Bad == "" {
			s.client.RecordErrors(e)
		}
	}
	for r.Rest != "" && r.Bad == "" {
		s.sample = readSample(&r, s.runner.Table, u.Requests)
		if r.Bad != "" || s.sample.Command == nil {
			continue
		}
		if s.sample.Command == actionSample {
			s.recordAction(s.sample.Summary)
			continue
		}
		if len(local) > 0 && local[0].Position == s.sample.Position {
			s.sample, local = local[0], local[1:]
		}
		s.client.Record(&s.sample)
	}
	s.sample = command.Sample{}
	return rejected
}

// recordRejected records that a unit was refused before it ran.
func (s *Sender) recordRejected(u *Unit) {
	if !s.Repeating {
		s.sample = command.Sample{Command: s.requestOf(u).Command, Rejected: 1}
		s.client.Record(&s.sample)
	}
}

// noteRoundTrip reports the wait for a call that began at the given time. The time in which the
// call's own commands ran is not waiting, and is subtracted. repeated is true if an earlier attempt
// has found no host to run the request.
func (s *Sender) noteRoundTrip(repeated bool, began time.Duration, reply []byte) {
	waited := keyspace.Monotonic() - began
	if waited < keyspace.MinReportedWait {
		return
	}
	reason := keyspace.WaitFailover
	if !repeated {
		reason = s.runner.Session.Stopwatch.PrimaryOrFailover(waited)
	}
	for r := (valuecodec.Reader{Rest: borrow.String(reply)}); r.Rest != "" && r.Bad == ""; {
		if o := readOutcome(&r); !o.blocks() && o.time >= timeOffset {
			waited -= time.Duration(min(o.time-timeOffset, uint64(waited)))
		}
	}
	s.runner.Session.Stopwatch.ReportWait(reason, waited)
}
