// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/transfer/passthrough"
	"lateral/internal/transfer/respclient"
)

// This file puts the source of a live import in charge of the cluster's clients, and later switches them to
// Lateral. Package passthrough describes the hosts' part.

// A gate is the state of an import that passes clients through.
type gate struct {
	id     string  // identifies this import
	name   string  // the address that the operator gave
	source *Source // the current master
	// wasOn is true if clients were passed through before this import began. isOurs is true once this import
	// has put the current master in charge.
	wasOn, isOurs bool
}

const resumeRemedy = "run the same command to resume the import, or end it with lateral import --cancel"

// A stepError means that the cluster could not carry out a step. The connection to the service is still usable.
type stepError struct{ error }

func (t *target) askGate(q passthrough.Request) (reply passthrough.Reply, err error) {
	request, _ := json.Marshal(q) // cannot fail for strings and bytes
	text, err := t.do("LATERAL.IMPORT", "GATE", string(request))
	if respclient.Is(err, "ERR syntax") {
		return reply, errServiceTooOld
	}
	if err == nil {
		err = json.Unmarshal([]byte(text.Text), &reply)
	}
	if err == nil && reply.Error != "" {
		err = stepError{errors.New(reply.Error)}
	}
	return reply, err
}

// checkNoSourceInCharge refuses to load keys that clients would not see, and that a resumed import would remove.
func (j *importJob) checkNoSourceInCharge() error {
	reply, err := j.target.askGate(passthrough.Request{Step: passthrough.Describe})
	if err != nil || reply.Name == "" {
		return err
	}
	return errorWithRemedy("finish that import first, or end it with lateral import --cancel", otherImport, reply.Name)
}

const otherImport = "clients are passed through to %s, whose import is not finished"

// openGate prepares an import that passes clients through. If it resumes an earlier import, Lateral's keys are only
// a copy of the source's, and are replaced without asking.
func (j *importJob) openGate(name string) error {
	reply, err := j.target.askGate(passthrough.Request{Step: passthrough.Describe})
	if err != nil {
		return err
	}
	j.gate = &gate{id: rand.Text(), name: name, wasOn: reply.Name != ""}
	j.result.PassesThrough = j.gate.wasOn
	switch {
	case reply.Name == name:
		j.note("resuming the import from %s, whose keys are copied again", name)
		j.config.Existing, j.resumes = Flush, true
	case j.gate.wasOn && j.config.Existing != Flush:
		j.result.PassesThrough = false
		return errorWithRemedy("give that address to resume the import, or add --flush to import from this server instead", otherImport, reply.Name)
	}
	return nil
}

// probe checks that every host can pass its clients through to the server with the given run_id.
func (j *importJob) probe(runID string) error {
	source := j.gate.source
	_, err := j.target.askGate(passthrough.Request{Step: passthrough.Probe, Source: source.Source, RunID: runID})
	if _, failed := errors.AsType[stepError](err); failed {
		return errorWithRemedy("give an address at which all hosts reach the source; or stop the applications, and add --once",
			"clients cannot be passed through to %s: %w", source.Address, err)
	}
	return err
}

// putSourceInCharge makes all hosts pass their clients through to the current master.
func (j *importJob) putSourceInCharge() error {
	g := j.gate
	if g.isOurs {
		return nil
	}
	reply, err := j.target.askGate(passthrough.Request{Step: passthrough.Begin, Import: g.id, Name: g.name, Source: g.source.Source})
	g.isOurs = err == nil
	j.result.PassesThrough = j.result.PassesThrough || reply.Name != ""
	return err
}

// withSourceInCharge puts the source in charge if the import passes clients through, and then calls storeKeys. If
// that fails in a new import, no application has been moved yet, so Lateral serves its clients again.
func (j *importJob) withSourceInCharge(storeKeys func() error) error {
	if j.gate == nil {
		return storeKeys()
	}
	err := j.putSourceInCharge()
	if err == nil {
		err = storeKeys()
	}
	if err != nil && !j.gate.wasOn && j.result.PassesThrough {
		_, notEnded := j.target.askGate(passthrough.Request{Step: passthrough.Cancel, Import: j.gate.id})
		j.result.PassesThrough = notEnded != nil
	}
	j.gate.wasOn = true
	return err
}

// switchOver gives the clients to Lateral, which then has all the source's writes.
func (f *streamApplier) switchOver(ticks <-chan time.Time) error {
	const maxAttempts = 3
	for attempt := 1; ; attempt++ {
		// Catch up first, so that clients wait only for the last writes.
		if err := f.catchUp(Draining, ticks); err != nil {
			return err
		}
		pause := rand.Text()
		err := f.pauseAndFinish(pause, ticks)
		if err == nil {
			f.result.PassesThrough, f.result.Switched = false, true
			return nil
		}
		// If this request fails too, the hosts end the pause by themselves.
		reply, notResumed := f.target.askGate(passthrough.Request{Step: passthrough.Unpause, Pause: pause})
		_, mayRetry := errors.AsType[stepError](err)
		if !mayRetry {
			return err
		}
		if reply.Name == "" {
			f.result.PassesThrough = false
			return errorWithRemedy("see lateral status; if it still reports the import, run the same command again", "it is not certain that all hosts have switched: %w", err)
		}
		if notResumed != nil || attempt == maxAttempts {
			return fmt.Errorf("the hosts could not switch: %w", err)
		}
		f.note("the hosts could not switch (%v); trying again", err)
	}
}

func (f *streamApplier) pauseAndFinish(pause string, ticks <-chan time.Time) error {
	step := func(s passthrough.Step) error {
		_, err := f.target.askGate(passthrough.Request{Step: s, Import: f.gate.id, Pause: pause})
		return err
	}
	if err := step(passthrough.Pause); err != nil {
		return err
	}
	// The round trip to the source also waits for a slow command, behind which the last requests may be queued.
	if err := f.catchUp(Switching, ticks); err != nil {
		return err
	}
	if err := step(passthrough.HangUp); err != nil {
		return err
	}
	if err := f.drain(Switching, ticks); err != nil {
		return err
	}
	if err := f.sentinels.check(f.control.source.Address); err != nil {
		return err
	}
	return step(passthrough.Finish)
}

// Cancel ends an import that passes clients through, without copying the source's last writes. It closes target. It
// returns the source's address, or "" if there is no such import. An error from confirm keeps the import.
func Cancel(target net.Conn, confirm func(effects ...string) error) (source string, err error) {
	t := newTarget(target)
	defer t.conn.Close()
	reply, err := t.askGate(passthrough.Request{Step: passthrough.Describe})
	if err != nil || reply.Name == "" {
		return "", err
	}
	effects := []string{"Lateral stops passing clients through to " + reply.Name + ", and serves its own copy of the keys, which may lack that server's writes."}
	if list, _ := t.askGate(passthrough.Request{Step: passthrough.List}); len(list.Relays) > 0 {
		effects = append(effects, "This affects "+textfmt.Count(len(list.Relays), "open connection")+". To go back to that server, move their applications first.")
	}
	if err := confirm(effects...); err != nil {
		return "", err
	}
	_, err = t.askGate(passthrough.Request{Step: passthrough.Cancel})
	return reply.Name, err
}

// awaitConsent reports whether the switch may begin. It keeps following the source while the operator is asked.
func (f *streamApplier) awaitConsent(ticks <-chan time.Time) (agreed bool, err error) {
	findings := f.findDirectClients()
	if len(findings) == 0 {
		return true, nil
	}
	// Hold back the notes, which would be printed into the question.
	var held []string
	note := f.config.Note
	f.config.Note = func(text string) { held = append(held, text) }
	asking, endQuestion := context.WithCancel(context.Background())
	answer := make(chan bool)
	go func() {
		agreed := f.config.ConfirmSwitch(asking, findings)
		endQuestion()
		answer <- agreed
	}()
	for asking.Err() == nil && err == nil {
		err = f.step(asking, ticks)
	}
	endQuestion()
	agreed = <-answer
	f.config.Note = note
	for _, text := range held {
		note(text)
	}
	return agreed, err
}
