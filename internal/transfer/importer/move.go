// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"

	"lateral/internal/base/textfmt"
	"lateral/internal/transfer/passthrough"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/source"
)

// This file begins and cancels a move, during which the hosts pass their clients through to the source. switch.go
// finishes it. Package passthrough describes the hosts' part.

// A stepError means that the cluster could not carry out a step. The connection to the service is still usable.
type stepError struct{ error }

func (t *target) askGate(q passthrough.Request) (reply passthrough.Reply, err error) {
	request, _ := json.Marshal(q) // cannot fail for strings, numbers and bytes
	text, err := t.do("LATERAL.IMPORT", "GATE", string(request))
	if err == nil {
		err = json.Unmarshal([]byte(text.Text), &reply)
	}
	if err == nil && reply.Error != "" {
		err = stepError{errors.New(reply.Error)}
	}
	return reply, err
}

func (t *target) describeMove() (passthrough.State, error) {
	reply, err := t.askGate(passthrough.Request{Step: passthrough.Describe})
	return reply.State, err
}

// checkNoSourceInCharge refuses to load keys that clients would not see, and that the switch would remove.
func (j *importJob) checkNoSourceInCharge() error {
	move, err := j.target.describeMove()
	if err != nil || !move.IsOn() {
		return err
	}
	return errorWithRemedy("finish that import with lateral import --switch, or end it with --cancel",
		"clients are passed through to %s, whose import is not finished", move.Name)
}

// Begin checks that a server can be moved to the cluster, and makes the hosts pass their clients through to it. It
// stores no keys. During a move, Begin changes the address and the credentials that the hosts use, and updates the users.
func Begin(ctx context.Context, c Config, from *Source) (Result, error) {
	return run(c, true, func(j *importJob) error {
		move, err := j.target.describeMove()
		if err != nil {
			return err
		}
		master, err := j.locate(ctx, from)
		if err != nil {
			return err
		}
		defer master.Close()
		locks, access, err := j.checkMovable(ctx, master, &move)
		if err != nil {
			return err
		}
		name, next := strings.TrimSuffix(from.Address+"/"+from.Master, "/"), move
		switch {
		case !move.IsOn():
			next = passthrough.State{RunID: master.info.Field("run_id"), Keys: keysIn(master.info)}
			err = j.prepareMove(ctx, master, access)
		case move.Name != name && !master.hasSentinelsOf(&move):
			err = j.confirmOtherSource(ctx, master, move.Name, name)
		}
		if err != nil {
			return err
		}
		// A host may have failed during the check.
		if _, err := j.probe(master); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return errInterrupted
		}
		next.Name, next.Evict = name, next.Evict || c.Evict
		if _, err := j.takeCharge(next, move.Token, locks); err != nil || !move.IsOn() {
			return err
		}
		// Lateral's own users still guard its HTTP and Sentinel ports.
		plan, err := j.compareExactly(ctx, master.Conn)
		if err != nil {
			return err
		}
		return j.takeUsers(plan)
	})
}

// confirmOtherSource asks before a move continues with another server, as after a failover without Sentinel. The
// users may differ from Lateral's without --settings, because they may have changed during the move.
func (j *importJob) confirmOtherSource(ctx context.Context, master *sourceServer, oldName, newName string) error {
	plan, err := j.compareExactly(ctx, master.Conn)
	if err != nil {
		return err
	}
	if plan.RemovesPassword {
		return errorWithRemedy("give that server a password; or end the present import with --cancel",
			"%s would decide every login, but it needs no password, and Lateral does", newName)
	}
	effects := []string{"Clients are passed through to " + oldName + ". They will use the keys of " + newName + " instead."}
	if plan.ChangesUsers() {
		effects = append(effects, changesUsers)
	}
	return j.confirm(true, effects...)
}

// checkMovable checks that the source can be locked, and that all hosts reach it.
func (j *importJob) checkMovable(ctx context.Context, master *sourceServer, move *passthrough.State) (locks *sourceLocks, _ passthrough.Access, err error) {
	if master.isShard() {
		err = errorWithRemedy("import each primary, with --merge", "%s is one shard of a Redis Cluster", master.Address)
	} else {
		locks, err = planLocks(ctx, master, move)
	}
	// A host that stands in for the source may also refuse CONFIG, but the probe has the clearer message.
	access, unreachable := j.probe(master)
	if unreachable != nil {
		return nil, access, unreachable
	}
	if err != nil {
		return nil, access, err
	}
	return locks, access, locks.checkUnlocked()
}

// probe checks that no host is missing, and that every host can pass its clients through to the source.
func (j *importJob) probe(master *sourceServer) (passthrough.Access, error) {
	reply, err := j.target.askGate(passthrough.Request{Step: passthrough.Probe,
		State: passthrough.State{Source: master.Server, Sentinels: master.sentinels, RunID: master.info.Field("run_id")}})
	if _, failed := errors.AsType[stepError](err); failed {
		remedy := "all hosts must run this release, and reach the source at that address"
		if !j.result.PassesThrough {
			remedy += "; or " + onceRemedy
		}
		err = errorWithRemedy(remedy,
			"not all hosts can pass their clients through to %s: %w", master.Address, err)
	} else if err == nil && len(reply.Processes) == 0 {
		err = errorWithRemedy("restart it", "the service runs a release that is too old for this command")
	}
	return reply.Access, err
}

// prepareMove checks the users and the data of a new move, and gives Lateral the source's users.
func (j *importJob) prepareMove(ctx context.Context, master *sourceServer, access passthrough.Access) error {
	plan, err := j.checkLogins(ctx, master.Conn, access)
	if err != nil {
		return err
	}
	if access.HasClusterMode {
		j.note("Cluster clients can use Lateral only after the switch, because the source does not speak their protocol")
	}
	snapshot, link, err := j.takeSnapshot(ctx, master)
	if err != nil {
		return err
	}
	defer snapshot.discard()
	link.conn.Close()
	j.origins, j.onlyChecks = partOrigins{}, true
	if _, err := j.planLoad(ctx, snapshot.File, j.config.Existing); err != nil {
		return err
	}
	return j.takeUsers(plan)
}

// takeCharge stores the state of the move, with the servers of locks as its source. From then on, only this import may
// change Lateral's keys and users. replaces is the token of the state that the import has found.
func (j *importJob) takeCharge(move passthrough.State, replaces source.Token, locks *sourceLocks) (passthrough.State, error) {
	move.Source, move.Sentinels, move.Epoch = locks.master.Server, locks.master.sentinels, locks.master.epoch
	move.Token, move.Import, move.Pause, move.Outcome = locks.token, rand.Text(), "", ""
	reply, err := j.target.askGate(passthrough.Request{Step: passthrough.Begin, State: move, Replaces: replaces})
	j.result.Source, j.result.PassesThrough = move.Name, j.result.PassesThrough || reply.State.IsOn()
	return move, err
}

var keyCount = regexp.MustCompile(`(?m)^db\d+:keys=(\d+)`)

// keysIn returns the number of keys that a reply to INFO shows.
func keysIn(info respclient.Reply) (keys int64) {
	for _, match := range keyCount.FindAllStringSubmatch(info.Text, -1) {
		n, _ := strconv.ParseInt(match[1], 10, 64)
		keys += n
	}
	return keys
}

// Cancel ends a move without copying any keys, and closes target. It returns the source's address, or "" if no
// clients are passed through. An error from confirm keeps the move.
func Cancel(ctx context.Context, target net.Conn, confirm func(effects ...string) error) (string, error) {
	t := newTarget(target)
	defer t.conn.Close()
	move, err := t.describeMove()
	if err != nil || !move.IsOn() {
		return "", err
	}
	if err := t.readLayout(); err != nil {
		return "", err
	}
	effects := []string{fmt.Sprintf("Lateral stops passing clients through to %s, and copies nothing. It then serves its own %s.", move.Name, textfmt.Count(t.countKeys(), "key"))}
	if hosts, _ := t.askGate(passthrough.Request{Step: passthrough.List}); hosts.Relayed > 0 {
		effects = append(effects, "This affects "+textfmt.Count(int(hosts.Relayed), "open connection")+". To go back to that server, move their applications first.")
	}
	// The hosts stop watching for the lock of an interrupted switch, so let them remove it first.
	for _, l := range awaitUnlocked(ctx, &move) {
		effects = append(effects, "An interrupted switch may have left a lock; "+l.Advice()+".")
	}
	if err := confirm(effects...); err != nil {
		return "", err
	}
	_, err = t.askGate(passthrough.Request{Step: passthrough.Cancel})
	return move.Name, err
}
