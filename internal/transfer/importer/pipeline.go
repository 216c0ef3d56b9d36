// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"strconv"

	"lateral/internal/transfer/respclient"
)

// A pipeline collects requests that are sent to the target together.
type pipeline struct {
	target   *target
	requests [][]string
}

// add queues a request, and returns its index.
func (l *pipeline) add(words ...string) int {
	l.requests = append(l.requests, words)
	return len(l.requests) - 1
}

// addIn queues a request in a database, and returns its index.
func (l *pipeline) addIn(database int, words ...string) int {
	l.use(database)
	return l.add(words...)
}

func (l *pipeline) use(database int) {
	if database != l.target.selected {
		l.add("SELECT", strconv.Itoa(database))
		l.target.selected = database
	}
}

// addUnit queues the writes of a command or transaction, and returns the range of l.requests that holds them.
func (l *pipeline) addUnit(u *sentUnit) (span [2]int) {
	l.use(u.writes[0].database)
	span[0] = len(l.requests)
	if u.transaction {
		l.add("MULTI")
	}
	for _, w := range u.writes {
		l.addIn(w.database, w.words...)
	}
	if u.transaction {
		l.add("EXEC")
	}
	if l.target.selected != u.writes[0].database { // if the transaction is rejected, its SELECT has no effect
		l.target.selected = -1
	}
	span[1] = len(l.requests)
	return span
}

func (l *pipeline) run() ([]respclient.Reply, error) {
	replies, err := l.target.conn.Pipeline(l.requests...)
	if err != nil {
		return nil, serviceError(err)
	}
	return replies, nil
}

// run sends a batch to the target, and stores any error reply in the unit's writes.
func (t *target) run(batch []sentUnit) error {
	line := pipeline{target: t}
	spans := make([][2]int, len(batch))
	for i := range batch {
		spans[i] = line.addUnit(&batch[i])
	}
	t.changed = true
	replies, err := line.run()
	if err != nil {
		return err
	}
	for i := range batch {
		batch[i].noteReplies(replies[spans[i][0]:spans[i][1]])
	}
	return nil
}

// noteReplies stores the first error among the target's replies to a unit in all its writes.
func (u *sentUnit) noteReplies(replies []respclient.Reply) {
	refusal := respclient.Reply{Items: replies}.Err()
	for i := range u.writes {
		w := &u.writes[i]
		w.refusal, w.refusedName = refusal, w.name
		if u.transaction {
			w.refusedName = "a transaction"
		}
	}
}
