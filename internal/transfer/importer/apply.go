// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/redis/command"
)

// A sentWrite is a write on its way to the target.
type sentWrite struct {
	*streamWrite
	keys        []dbKey
	guardScript []string // the request, if it is not the words of the write; see guard
	refusal     error
	refusedName string // the name of what was: the command, or the transaction that has it
}

// A sentUnit has at least one write.
type sentUnit struct {
	writes      []sentWrite
	transaction bool
	probes      []versionProbe
}

// applyUnits applies units in batches. A batch ends where a repair is due, and before a write to whole databases.
func (f *streamApplier) applyUnits(ctx context.Context, units []streamUnit) error {
	for len(units) > 0 {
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
	f.stream.applied.Store(f.applied)
	return nil
}

// specials are the writes that are not passed on as they are.
var specials = map[string]func(*streamApplier, *streamWrite) error{
	"FLUSHALL": (*streamApplier).flushAll,
	"FLUSHDB":  (*streamApplier).flushDatabase,
	"SWAPDB": func(*streamApplier, *streamWrite) error {
		return errorWithRemedy(startOverRemedy, "the source has run SWAPDB, which the service cannot")
	},
	"FUNCTION": func(f *streamApplier, _ *streamWrite) error {
		f.note("skipped FUNCTION: the service has no functions")
		return nil
	},
}

func (u *streamUnit) special() bool {
	return slices.ContainsFunc(u.writes, func(w streamWrite) bool { return specials[w.name] != nil })
}

// applySpecial applies the writes of a unit one by one.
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

func (f *streamApplier) mayFlush(w *streamWrite) error {
	if f.caughtUp {
		return errorWithRemedy(startOverRemedy, "the source has run %s, which is not applied: applications may have moved to Lateral", w.name)
	}
	if f.config.Existing == Merge {
		return errorWithRemedy("import again", "the source has run %s, which would also remove the keys that --merge has kept", w.name)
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

// flushDatabase removes what has come from a database. FLUSHDB would leave the keys with a mapped prefix, and
// in a region that has prefixes too it would take those of other databases.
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

// applyBatch sends the writes of units, and then looks at the outcomes in their order.
func (f *streamApplier) applyBatch(ctx context.Context, units []streamUnit) error {
	batch, err := f.prepareBatch(ctx, units)
	if err != nil {
		return err
	}
	if err := f.target.run(batch); err != nil {
		return err
	}
	const clockError = 100 // of a region against this process
	after := time.Now().UnixMilli() + clockError
	for _, u := range batch {
		for i := range u.writes {
			if err := f.recordOutcome(&u.writes[i], f.since.UnixMilli(), after); err != nil {
				return err
			}
		}
		for i := range u.probes {
			p := &u.probes[i]
			f.noteVersion(p)
			if p.after.Null() {
				f.deadlines.forgetEmptied(p.dbKey, after)
			}
		}
	}
	return nil
}

func (f *streamApplier) prepareBatch(ctx context.Context, units []streamUnit) (batch []sentUnit, err error) {
	written := map[dbKey]bool{}
	for _, u := range units {
		var out sentUnit
		for i := range u.writes {
			s, err := f.prepare(ctx, &u.writes[i])
			if err != nil {
				return nil, err
			}
			f.guard(ctx, &s, u.end, written)
			out.writes = append(out.writes, s)
			if s.guardScript != nil { // removals alone are no transaction, which two regions might have to refuse
				continue
			}
			out.transaction = u.transaction
			for _, p := range s.keys {
				written[p] = true
			}
		}
		if len(out.writes) > 0 {
			out.probes = f.target.probesOf(out.writes)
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
			err = f.origins.claim(f.target, s.keys[i])
		}
	}
	return s, err
}

// commands are those of the target, with the positions of their keys.
var commands = command.NewTable(nil)

// knownKeys returns the keys of a write if the target has its command. That in another database is the last.
func knownKeys(w *streamWrite) (keys []dbKey, known bool) {
	args := make([][]byte, len(w.words))
	for i, word := range w.words {
		args[i] = []byte(word)
	}
	cmd := commands.LookupValid(args)
	if cmd == nil {
		return nil, false
	}
	if cmd.Has(command.MayReplicate) && !cmd.TouchesData() { // a channel is no key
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

func (f *streamApplier) askForKeys(ctx context.Context, w *streamWrite) (keys []dbKey, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sourceTimeout) // the stop must not lose the write
	defer cancel()
	request := append([]string{"COMMAND", "GETKEYS"}, w.words...)
	reply, err := f.control.do(ctx, request...)
	for err != nil && isTransient(err) && ctx.Err() == nil {
		sleep.For(ctx, redialPause)
		reply, err = f.control.do(ctx, request...)
	}
	if err != nil {
		return nil, fmt.Errorf("the source has run %.40s, which the service cannot, and does not name its keys: %w", w.name, err)
	}
	for _, key := range reply.Texts() {
		keys = append(keys, dbKey{w.database, key})
	}
	return keys, nil
}

// recordOutcome notes the outcome of a write that both servers have handled between two times.
func (f *streamApplier) recordOutcome(s *sentWrite, before, after int64) error {
	f.result.Commands++
	if len(s.keys) == 0 {
		return f.recordKeylessOutcome(s)
	}
	if s.name != "DEL" && s.name != "UNLINK" && s.name != "HDEL" { // these may be expiry
		f.result.LastWrite = time.Now()
	}
	if s.guardScript != nil && s.refusal != nil && s.refusedName == s.name { // a repair would remove the key whatever it holds
		return fmt.Errorf("the service refuses to remove %v: %w", s.keys[0], s.refusal)
	}
	late := !s.ignoresOldValue() && slices.ContainsFunc(s.keys, func(p dbKey) bool { return f.deadlines.passed(p, s.streamWrite, after) })
	if s.refusal == nil {
		f.deadlines.apply(s.streamWrite, s.keys, before)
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
	case s.name == "PUBLISH" || s.name == "SPUBLISH" || s.name == "SCRIPT":
		f.note("skipped a %s (%.40s)", s.name, firstWords(s.refusal))
	default:
		return fmt.Errorf("the source has run %.40s, which the service refuses: %w", s.name, s.refusal)
	}
	return nil
}

// firstWords shortens an error to what does not depend on the arguments.
func firstWords(err error) string {
	text := err.Error()
	for i, c := range text {
		if c == '\'' || c == '"' || c == ':' {
			return strings.TrimRight(text[:i], " ,")
		}
	}
	return text
}
