// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"testing"
	"time"

	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// A checkingClient fails the test if a sample could corrupt the statistics.
type checkingClient struct {
	Client
	t *testing.T
}

func (c checkingClient) Record(s *command.Sample) {
	if s.Command == nil || min(s.Count, s.Failed, s.Rejected) < 0 || s.Took < 0 || len(s.Summary) > command.MaxSummaryWords {
		c.t.Errorf("recorded the invalid sample %+v", s)
	}
}

func (c checkingClient) RecordErrors(e command.ErrorCount) {
	if e.Count < 0 {
		c.t.Errorf("recorded the invalid count %+v", e)
	}
}

func (checkingClient) RecordAction(keyspace.Action) {}

// No outcome from another host, however malformed, leads to an invalid sample.
func FuzzMeasurement(f *testing.F) {
	table := command.NewTable(map[string][]command.Command{command.GroupTransactions: {{Name: "EXEC"}}})
	get := table.Lookup([]byte("GET"))
	report := appendReport(nil, &command.Report{Errors: []command.ErrorCount{{Code: "ERR", Count: 2}}, Nested: []command.Sample{
		{Command: get, Count: 1, Took: time.Second, Summary: []string{"get", "k"}}, {Command: get, Count: 1, Failed: 1, Position: 1}}})
	for _, took := range []uint64{untimed, timedWithNext, encodeTime(time.Second), 1<<64 - 1} {
		f.Add((&unitOutcome{reply: "*1\r\n_\r\n", time: took, report: string(report)}).append(nil))
		f.Add((&unitOutcome{reply: "-ERR\r\n", time: took, report: string(report[:len(report)-1])}).append(nil))
	}
	f.Fuzz(func(t *testing.T, outcome []byte) {
		s := Sender{client: checkingClient{t: t}, runner: &command.Runner{Table: table}}
		o := readOutcome(&valuecodec.Reader{Rest: string(outcome)})
		s.Record(&Unit{Multi: true, Requests: []command.Request{{Command: get}}}, o.measurement(), o.reply, nil)
	})
}
