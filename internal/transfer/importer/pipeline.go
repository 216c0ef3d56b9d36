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
	into     []*respclient.Reply // where to store the reply to each request, or nil
}

func (l *pipeline) add(words ...string) {
	l.requests, l.into = append(l.requests, words), append(l.into, nil)
}

func (l *pipeline) use(database int) {
	if database != l.target.selected {
		l.add("SELECT", strconv.Itoa(database))
		l.target.selected = database
	}
}

func (l *pipeline) probe(p dbKey, into *respclient.Reply) {
	l.use(p.database)
	l.add("LATERAL.CHANGED", p.key)
	l.into[len(l.into)-1] = into
}

// addUnit queues the writes of a command or transaction. Before and after them it queues
// LATERAL.CHANGED requests, which read the keys' versions. It returns the range of l.requests that
// holds the writes.
func (l *pipeline) addUnit(u *sentUnit) (span [2]int) {
	for i := range u.probes {
		if p := &u.probes[i]; !p.replaced {
			l.probe(p.dbKey, &p.before)
		}
	}
	l.use(u.writes[0].database)
	span[0] = len(l.requests)
	if u.transaction {
		l.add("MULTI")
	}
	for _, w := range u.writes {
		l.use(w.database)
		if w.guardScript != nil {
			l.add(w.guardScript...)
		} else {
			l.add(w.words...)
		}
	}
	if u.transaction {
		l.add("EXEC")
	}
	span[1] = len(l.requests)
	if l.target.selected != u.writes[0].database { // if the transaction is rejected, its SELECT has no effect
		l.target.selected = -1
	}
	for i := range u.probes {
		l.probe(u.probes[i].dbKey, &u.probes[i].after)
	}
	return span
}

func (l *pipeline) run() ([]respclient.Reply, error) {
	replies, err := l.target.conn.Pipeline(l.requests...)
	if err != nil {
		return nil, serviceError(err)
	}
	for i, into := range l.into {
		if into != nil {
			*into = replies[i]
		}
	}
	return replies, nil
}

// run sends a batch to the target. It stores any error reply in the unit's writes, and the version
// replies in its probes.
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
	for i, u := range batch {
		refusal := respclient.Reply{Items: replies[spans[i][0]:spans[i][1]]}.Err()
		for j := range u.writes {
			w := &u.writes[j]
			w.refusal, w.refusedName = refusal, w.name
			if u.transaction {
				w.refusedName = "a transaction"
			}
		}
	}
	return nil
}
