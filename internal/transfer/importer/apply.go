// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/redis/command"
)

// A sentWrite is a write from the source, with the details of sending it to the target.
type sentWrite struct {
	*streamWrite
	keys []dbKey
	// refusal is the target's error reply to the unit that contains the write, or nil.
	refusal     error
	refusedName string // what was rejected, for messages: the command name or "a transaction"
}

// A sentUnit is a command or transaction that is ready to be sent. It has at least one write.
type sentUnit struct {
	writes      []sentWrite
	transaction bool
	skipped     bool // the unit was not sent, because a client has written one of its keys
}

// applyUnits applies commands and transactions from the source to the target, in batches. A batch
// ends at the offset where keys that were copied again must be stored. It also ends before a
// command that needs special handling, such as FLUSHDB.
func (f *streamApplier) applyUnits(ctx context.Context, units []streamUnit) error {
	for _, u := range units {
		for i := range u.writes {
			if err := f.config.Databases.renumber(&u.writes[i]); err != nil {
				return err
			}
		}
	}
	for len(units) > 0 {
		// Store the repaired keys at exactly the offset at which they were read.
		if f.stale.dueBefore(units[0].end) {
			if err := f.storeRepairs(); err != nil {
				return err
			}
		}
		n := slices.IndexFunc(units, func(u streamUnit) bool { return f.stale.dueBefore(u.end) || u.special() })
		var err error
		switch n {
		case 0:
			n, err = 1, f.applySpecial(ctx, &units[0])
		case -1:
			n, err = len(units), f.applyBatch(ctx, units)
		default:
			err = f.applyBatch(ctx, units[:n])
		}
		if err != nil {
			return err
		}
		f.applied = units[n-1].end
		units = units[n:]
	}
	return nil
}

// specials maps the commands that cannot be forwarded unchanged to their handlers.
var specials = map[string]func(*streamApplier, *streamWrite) error{
	"FLUSHALL": (*streamApplier).flushAll,
	"FLUSHDB":  (*streamApplier).flushDatabase,
	"SWAPDB": func(*streamApplier, *streamWrite) error {
		return errors.New("the source has run SWAPDB, which a live import cannot follow")
	},
	"FUNCTION": func(f *streamApplier, w *streamWrite) error { return f.applyFunction(w.words) },
}

func (u *streamUnit) special() bool {
	return slices.ContainsFunc(u.writes, func(w streamWrite) bool { return specials[w.name] != nil })
}

// applySpecial applies a command or transaction that cannot be forwarded unchanged, such as
// FLUSHDB. It applies the writes one by one.
func (f *streamApplier) applySpecial(ctx context.Context, u *streamUnit) error {
	for i := range u.writes {
		var err error
		if apply := specials[u.writes[i].name]; apply != nil {
			f.result.Commands++
			err = apply(f, &u.writes[i])
		} else {
			err = f.applyBatch(ctx, []streamUnit{{writes: u.writes[i : i+1], end: u.end}})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// mayFlush returns an error if applying FLUSHALL or FLUSHDB could remove keys that did not come
// from the source.
func (f *streamApplier) mayFlush(w *streamWrite) error {
	if f.config.IsMerge() {
		return fmt.Errorf("the source has run %s, which could also remove the keys that --merge or --map-db has kept", w.name)
	}
	return nil
}

func (f *streamApplier) flushAll(w *streamWrite) error {
	if err := f.mayFlush(w); err != nil {
		return err
	}
	f.deadlines = newDeadlines()
	return f.target.flushAll()
}

// flushDatabase removes the keys that came from one database of the source. Forwarding FLUSHDB
// would be wrong in two ways. It would miss keys whose prefix is mapped to another region, and it
// would remove other databases' keys whose prefix is mapped to this region.
func (f *streamApplier) flushDatabase(w *streamWrite) error {
	if err := f.mayFlush(w); err != nil {
		return err
	}
	t := f.target
	if err := t.ensureDB(w.database); err != nil {
		return err
	}
	if err := t.selectDB(w.database); err != nil {
		return err
	}
	return t.removeWhere(func(p dbKey) bool { return f.origins.isFrom(t, p) })
}

// applyBatch sends the writes of units in one pipeline, and then processes their outcomes in order.
func (f *streamApplier) applyBatch(ctx context.Context, units []streamUnit) error {
	batch, err := f.prepareBatch(ctx, units)
	if err != nil {
		return err
	}
	if err := f.send(batch); err != nil {
		return err
	}
	const clockError = 100 // ms by which a region's clock may be ahead of this process
	after := time.Now().UnixMilli() + clockError
	for _, u := range batch {
		if u.skipped {
			// The unit's other keys have missed its writes.
			u.skipped = false
			f.stale.add(slices.DeleteFunc(keysOf([]sentUnit{u}), func(p dbKey) bool { return f.sparing.spared[p] }))
			continue
		}
		for i := range u.writes {
			if err := f.recordOutcome(&u.writes[i], f.since.UnixMilli(), after); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *streamApplier) prepareBatch(ctx context.Context, units []streamUnit) (batch []sentUnit, err error) {
	for _, u := range units {
		out := sentUnit{transaction: u.transaction}
		for i := range u.writes {
			s, err := f.prepare(ctx, &u.writes[i])
			if err != nil {
				return nil, err
			}
			out.writes = append(out.writes, s)
		}
		if len(out.writes) > 0 {
			batch = append(batch, out)
		}
	}
	return batch, nil
}

func (f *streamApplier) prepare(ctx context.Context, w *streamWrite) (s sentWrite, err error) {
	s.streamWrite = w
	if err := f.target.ensureDB(w.database); err != nil {
		return s, err
	}
	var known bool
	s.keys, known = knownKeys(w)
	if !known {
		s.keys, err = f.askForKeys(ctx, w)
	}
	for i := 0; i < len(s.keys) && err == nil; i++ {
		err = f.target.ensureDB(s.keys[i].database)
		if err == nil {
			err = cmp.Or(f.claimRegion(s.keys[i]), f.origins.claim(f.target, s.keys[i]))
		}
	}
	return s, err
}

// commands is the target's command table, which is used to find the keys of a command.
var commands = command.NewTable(nil)

// knownKeys returns the keys of a write. known is false if the target does not support the command.
// For a command with a destination in another database, such as MOVE, the destination is the last
// key.
func knownKeys(w *streamWrite) (keys []dbKey, known bool) {
	args := make([][]byte, len(w.words))
	for i, word := range w.words {
		args[i] = []byte(word)
	}
	cmd := commands.LookupValid(args)
	if cmd == nil {
		return nil, false
	}
	if cmd.Has(command.MayReplicate) && !cmd.TouchesData() { // such as PUBLISH, whose channel is not a key
		return nil, true
	}
	for key := range cmd.Keys.In(args) {
		keys = append(keys, dbKey{w.database, string(key)})
	}
	if cmd.Destination == nil {
		return keys, true
	}
	number, key := cmd.Destination(args)
	if database, err := strconv.Atoi(string(number)); err == nil {
		keys = []dbKey{keys[0], {database, string(key)}}
	}
	return keys, true
}

// askForKeys asks the source for the keys of a command that the target does not support.
func (f *streamApplier) askForKeys(ctx context.Context, w *streamWrite) (keys []dbKey, err error) {
	reply, err := f.control.Do(ctx, append([]string{"COMMAND", "GETKEYS"}, w.words...)...)
	if err != nil {
		return nil, fmt.Errorf("the source has run %.40s, which the service cannot, and does not name its keys: %w", w.name, err)
	}
	for _, key := range reply.Texts() {
		keys = append(keys, dbKey{w.database, key})
	}
	return keys, nil
}

// recordOutcome processes the target's reply to a write. It updates the expiry times, and marks the
// keys as stale if they may now differ from the source. Both the source and the target ran the
// write between earliest and latest, in Unix milliseconds.
func (f *streamApplier) recordOutcome(s *sentWrite, earliest, latest int64) error {
	f.result.Commands++
	if len(s.keys) == 0 {
		return f.recordKeylessOutcome(s)
	}
	// The write came too late if its result depends on a key that the target may already have
	// expired.
	late := !s.ignoresOldValue() && slices.ContainsFunc(s.keys, func(p dbKey) bool { return f.deadlines.passed(p, s.streamWrite, latest) })
	if s.refusal == nil {
		f.deadlines.apply(s.streamWrite, s.keys, earliest)
	}
	switch {
	case f.stale.touch(s.keys):
	case late:
		f.stale.add(s.keys)
	case s.refusal != nil:
		f.note("%.40s is not applied as it is (%.120s); its keys are copied instead", s.refusedName, firstWords(s.refusal))
		f.stale.add(s.keys)
	}
	return nil
}

func (f *streamApplier) recordKeylessOutcome(s *sentWrite) error {
	switch {
	case s.refusal == nil:
	case s.name == "SCRIPT":
		f.note("skipped a %s (%.40s)", s.name, firstWords(s.refusal))
	default:
		return fmt.Errorf("the source has run %.40s, which the service refuses: %w", s.name, s.refusal)
	}
	return nil
}

// firstWords cuts an error message at its first quote or colon, to drop the part that depends on
// the command's arguments.
func firstWords(err error) string {
	text := err.Error()
	for i, c := range text {
		if c == '\'' || c == '"' || c == ':' {
			return strings.TrimRight(text[:i], " ,")
		}
	}
	return text
}
