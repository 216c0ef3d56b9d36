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

// A sent is a write on its way to the target.
type sent struct {
	*write
	keys    []place
	guarded []string // the request, if it is not the words of the write; see guard
	refusal error
	refused string // the name of what was: the command, or the transaction that has it
}

// A sentUnit has at least one write.
type sentUnit struct {
	writes      []sent
	transaction bool
	probes      []probe
}

// applyUnits applies units in batches. A batch ends where a repair is due, and before a write to whole databases.
func (f *follower) applyUnits(ctx context.Context, units []unit) error {
	for len(units) > 0 {
		if f.stale.dueBefore(units[0].end) {
			if err := f.storeRepairs(); err != nil {
				return err
			}
		}
		n := slices.IndexFunc(units, func(u unit) bool { return f.stale.dueBefore(u.end) || u.special() })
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
var specials = map[string]func(*follower, *write) error{
	"FLUSHALL": (*follower).flushAll,
	"FLUSHDB":  (*follower).flushDatabase,
	"SWAPDB": func(*follower, *write) error {
		return advise(startOver, "the source has run SWAPDB, which the service cannot")
	},
	"FUNCTION": func(f *follower, _ *write) error {
		f.note("skipped FUNCTION: the service has no functions")
		return nil
	},
}

func (u *unit) special() bool {
	return slices.ContainsFunc(u.writes, func(w write) bool { return specials[w.name] != nil })
}

// applySpecial applies the writes of a unit one by one.
func (f *follower) applySpecial(ctx context.Context, u *unit) error {
	for i := range u.writes {
		var err error
		if apply := specials[u.writes[i].name]; apply != nil {
			f.result.Commands++
			err = apply(f, &u.writes[i])
		} else {
			err = f.applyBatch(ctx, []unit{{writes: u.writes[i : i+1], end: u.end}})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) mayFlush(w *write) error {
	if f.caughtUp {
		return advise(startOver, "the source has run %s, which is not applied: applications may have moved to Lateral", w.name)
	}
	if f.config.Existing == Merge {
		return advise("import again", "the source has run %s, which would also remove the keys that --merge has kept", w.name)
	}
	return nil
}

func (f *follower) flushAll(w *write) error {
	if err := f.mayFlush(w); err != nil {
		return err
	}
	f.deadlines = newDeadlines()
	return f.target.flushAll()
}

// flushDatabase removes what has come from a database. FLUSHDB would leave the keys with a mapped prefix, and
// in a region that has prefixes too it would take those of other databases.
func (f *follower) flushDatabase(w *write) error {
	if err := f.mayFlush(w); err != nil {
		return err
	}
	t := f.target
	if err := t.open(w.database); err != nil {
		return err
	}
	if err := t.use(w.database); err != nil {
		return err
	}
	return t.removeWhere(func(p place) bool { return f.origins.isFrom(t, p) })
}

// applyBatch sends the writes of units, and then looks at the outcomes in their order.
func (f *follower) applyBatch(ctx context.Context, units []unit) error {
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
			if err := f.account(&u.writes[i], f.since.UnixMilli(), after); err != nil {
				return err
			}
		}
		for i := range u.probes {
			p := &u.probes[i]
			f.noteVersion(p)
			if p.after.Null() {
				f.deadlines.forgetEmptied(p.place, after)
			}
		}
	}
	return nil
}

func (f *follower) prepareBatch(ctx context.Context, units []unit) (batch []sentUnit, err error) {
	written := map[place]bool{}
	for _, u := range units {
		var out sentUnit
		for i := range u.writes {
			s, err := f.prepare(ctx, &u.writes[i])
			if err != nil {
				return nil, err
			}
			f.guard(ctx, &s, u.end, written)
			out.writes = append(out.writes, s)
			if s.guarded != nil { // removals alone are no transaction, which two regions might have to refuse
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

func (f *follower) prepare(ctx context.Context, w *write) (s sent, err error) {
	s.write = w
	if err := f.target.open(w.database); err != nil {
		return s, err
	}
	var known bool
	s.keys, known = knownKeys(w)
	if !known {
		s.keys, err = f.askForKeys(ctx, w)
	}
	for i := 0; i < len(s.keys) && err == nil; i++ {
		err = f.target.open(s.keys[i].database)
		if err == nil {
			err = f.origins.claim(f.target, s.keys[i])
		}
	}
	return s, err
}

// commands are those of the target, with the positions of their keys.
var commands = command.NewTable(nil)

// knownKeys returns the keys of a write if the target has its command. That in another database is the last.
func knownKeys(w *write) (keys []place, known bool) {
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
		keys = append(keys, place{w.database, string(key)})
	}
	if cmd.Destination == nil {
		return keys, true
	}
	number, key := cmd.Destination(args)
	if database, err := strconv.Atoi(string(number)); err == nil {
		keys = []place{keys[0], {database, string(key)}}
	}
	return keys, true
}

func (f *follower) askForKeys(ctx context.Context, w *write) (keys []place, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sourceTimeout) // the stop must not lose the write
	defer cancel()
	request := append([]string{"COMMAND", "GETKEYS"}, w.words...)
	reply, err := f.control.do(ctx, request...)
	for err != nil && passing(err) && ctx.Err() == nil {
		sleep.For(ctx, redialPause)
		reply, err = f.control.do(ctx, request...)
	}
	if err != nil {
		return nil, fmt.Errorf("the source has run %.40s, which the service cannot, and does not name its keys: %w", w.name, err)
	}
	for _, key := range reply.Texts() {
		keys = append(keys, place{w.database, key})
	}
	return keys, nil
}

// account notes the outcome of a write that both servers have handled between two times.
func (f *follower) account(s *sent, before, after int64) error {
	f.result.Commands++
	if len(s.keys) == 0 {
		return f.accountKeyless(s)
	}
	if s.name != "DEL" && s.name != "UNLINK" && s.name != "HDEL" { // these may be expiry
		f.result.LastWrite = time.Now()
	}
	if s.guarded != nil && s.refusal != nil && s.refused == s.name { // a repair would remove the key whatever it holds
		return fmt.Errorf("the service refuses to remove %v: %w", s.keys[0], s.refusal)
	}
	late := !s.independent() && slices.ContainsFunc(s.keys, func(p place) bool { return f.deadlines.passed(p, s.write, after) })
	if s.refusal == nil {
		f.deadlines.apply(s.write, s.keys, before)
	}
	switch {
	case f.stale.touch(s.keys):
	case late:
		f.stale.add(s.keys)
	case s.refusal != nil:
		f.note("%.40s is not applied as it is (%.120s); its keys are copied instead", s.refused, firstWords(s.refusal))
		f.stale.add(s.keys)
	}
	return nil
}

func (f *follower) accountKeyless(s *sent) error {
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
