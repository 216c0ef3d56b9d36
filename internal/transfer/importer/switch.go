// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/transfer/passthrough"
	"lateral/internal/transfer/source"
)

// ErrUndecided means that the import has lost contact with the cluster while the hosts were asked to switch.
var ErrUndecided = errors.New("the result of the switch is unknown")

// Switch finishes a move: it copies the source's keys and users, locks the source, and lets the hosts serve their
// clients. password replaces the password that the hosts have stored, if the source refuses that one.
//
// Switch may be interrupted at any point, and then be called again.
func Switch(ctx context.Context, c Config, password string) (Result, error) {
	c.Existing = Flush
	return run(c, true, func(j *importJob) error {
		move, err := j.target.describeMove()
		if err == nil && move.Pause != "" {
			move, err = j.target.conclude(&move, passthrough.Resume)
		}
		switch {
		case move.SwitchedFrom != "":
			j.result.Source, j.result.Switched, j.result.WasSwitched, j.result.Locked = move.SwitchedFrom, true, true, move.Locks
			return nil
		case err != nil:
			return err
		case !move.IsOn():
			return errorWithRemedy("begin one with lateral import URL", "no import passes clients through")
		}
		j.result.Source, j.result.PassesThrough = move.Name, true
		j.config.Evict = j.config.Evict || move.Evict
		j.target.mayEvict = j.config.Evict
		return j.switchFrom(ctx, move, password)
	})
}

func (j *importJob) switchFrom(ctx context.Context, move passthrough.State, password string) error {
	// Ask the hosts first, because they will take this command's connections for direct ones.
	hosts, _ := j.target.askGate(passthrough.Request{Step: passthrough.List})
	master, err := j.openSource(ctx, move.Source, move.Sentinels)
	if source.IsRefusal(err) && password != "" {
		move.Source.Password = password
		master, err = j.openSource(ctx, move.Source, move.Sentinels)
	}
	if source.IsRefusal(err) {
		return &Error{err, "give the source's current password by --password-file"}
	}
	if err != nil {
		return err
	}
	defer master.Close()
	locks, _, err := j.checkMovable(ctx, master, &move)
	if err != nil {
		return err
	}
	defer locks.close()
	plan, err := j.compareExactly(ctx, master.Conn)
	if err != nil {
		return err
	}

	effects, isRisky := locks.effects()
	effects = append(effects, j.describeDirectClients(ctx, master, &hosts))
	if plan.Changes() {
		effects = append(effects, "This gives Lateral the source's settings and users, which differ as listed above.")
	}
	present := int64(j.target.countKeys())
	if present > 0 {
		effects = append(effects, "This replaces the "+textfmt.Count(int(present), "key")+" that Lateral has from before the move, or from an interrupted switch.")
	}
	had, has := max(move.Keys, present), keysIn(master.info)
	if had > 0 && (has == 0 || has < had/2 && master.info.Field("run_id") != move.RunID) {
		warning := fmt.Sprintf("The source has %s instead of %d, so it may have lost its data.", textfmt.Count(int(has), "key"), had)
		if present > 0 {
			warning += " To serve the keys that Lateral has, use --cancel."
		}
		effects, isRisky = append(effects, warning), true
	}
	if err := j.confirm(isRisky, effects...); err != nil {
		return err
	}
	j.config.Confirm = nil

	move.Locks = locks.list()
	if move, err = j.takeCharge(move, move.Token, locks); err != nil {
		return err
	}
	// The users come before the keys, so that a password also protects the copy.
	if err := j.takeUsers(plan); err != nil {
		return err
	}
	return j.follow(ctx, master, func(f *streamApplier) error { return f.switchOver(ctx, &move, locks) })
}

// switchOver gives the clients to Lateral, which has nearly caught up.
func (f *streamApplier) switchOver(ctx context.Context, move *passthrough.State, locks *sourceLocks) error {
	// Do all that may be slow, or is likely to fail, before the clients wait.
	if err := f.takeProfile(ctx, f.control.Conn); err != nil {
		return err
	}
	if _, err := f.probe(f.control); err != nil {
		return err
	}
	if err := cmp.Or(locks.checkRoles(ctx), f.approach(ctx)); err != nil {
		return err
	}
	f.report(Switching, 0, 0)
	move.Pause = rand.Text()
	began := time.Now()
	unsaved, err := f.pauseAndDrain(ctx, move, locks)
	wanted := passthrough.Finish
	if err != nil || ctx.Err() != nil {
		wanted, err = passthrough.Resume, cmp.Or(err, errInterrupted)
	}
	after, notConcluded := f.target.conclude(move, wanted)
	switch {
	case after.SwitchedFrom != "" && after.Import == move.Import:
		f.result.PassesThrough, f.result.Switched, f.result.Paused = false, true, time.Since(began)
		f.reportLocked(locks, unsaved)
		f.noteLeftBehind(ctx, f.control)
		return nil
	case wanted == passthrough.Finish && (!after.IsOn() || after.Pause != ""):
		return &Error{fmt.Errorf("%w: %w", ErrUndecided, cmp.Or(notConcluded, errInterrupted)), "run lateral import --switch again"}
	}
	f.result.Locked = awaitUnlocked(context.WithoutCancel(ctx), move)
	return cmp.Or(err, errors.New("the switch took too long, so the hosts have abandoned it"))
}

// pauseAndDrain takes the steps between which the clients wait. It returns the result of sourceLocks.set.
func (f *streamApplier) pauseAndDrain(ctx context.Context, move *passthrough.State, locks *sourceLocks) (unsaved []string, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, passthrough.MaxPause, errors.New("no answer in time for the switch"))
	defer cancel()
	step := func(s passthrough.Step) error {
		_, err := f.target.askGate(passthrough.Request{Step: s, State: passthrough.State{Import: move.Import, Pause: move.Pause}})
		return cmp.Or(err, context.Cause(ctx))
	}
	if err := step(passthrough.Pause); err != nil {
		return nil, err
	}
	f.report(Locking, 0, 0)
	if unsaved, err = locks.set(ctx); err != nil {
		return nil, err
	}
	if err := step(passthrough.HangUp); err != nil {
		return nil, err
	}
	// A client may have changed a user or a setting since they were copied.
	if err := f.takeProfile(ctx, f.control.Conn); err != nil {
		return nil, err
	}
	return unsaved, f.drain(ctx, locks)
}

// conclude asks the hosts to end a pause, and returns the state afterwards. That state is zero if it is unknown.
func (t *target) conclude(move *passthrough.State, wanted passthrough.Step) (passthrough.State, error) {
	reply, err := t.askGate(passthrough.Request{Step: wanted, State: passthrough.State{Pause: move.Pause}})
	if reply.State.IsOn() && reply.State.Pause == "" {
		err = nil // another host may have ended the pause first
	}
	return reply.State, err
}

// awaitUnlocked gives the hosts a moment to remove the lock of an abandoned switch. It returns the servers that are
// known to be still locked.
func awaitUnlocked(ctx context.Context, move *passthrough.State) (locked []source.Lock) {
	for _, l := range move.Locks {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		conn, isLocked := connTo(move.Source, l.Address), false
		for ; ctx.Err() == nil; sleep.For(ctx, 20*time.Millisecond) {
			_, token, err := source.ReadLock(ctx, conn)
			if err != nil {
				break
			}
			if isLocked = token != 0 && token == move.Token; !isLocked {
				break
			}
		}
		if isLocked {
			locked = append(locked, l)
		}
		conn.Close()
		cancel()
	}
	return locked
}
