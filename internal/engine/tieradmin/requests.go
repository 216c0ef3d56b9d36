// SPDX-License-Identifier: Apache-2.0

package tieradmin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/db/backing"
	"lateral/internal/db/localdb"
	"lateral/internal/db/replication"
	"lateral/internal/db/settingstore"
	"lateral/internal/storage/remote/masters"
)

// This file handles the requests of the command "lateral tier". It also handles the tier requests
// that hosts send while they take a snapshot or repair a loss. The primary serves them all.

// Ask sends a backing.Request to the primary, and returns its backing.Report. Both are JSON.
func (t *Cluster) Ask(ctx context.Context, request []byte) ([]byte, error) {
	r, err := backing.ParseRequest(request)
	if err != nil {
		return nil, err
	}
	o := t.Databases.Replicator
	if o == nil {
		return nil, errors.New("this host has no database with Mode=ordered")
	}
	report, err := backing.Ask(ctx, o, r)
	if err != nil {
		return nil, err
	}
	return json.Marshal(report)
}

// A tierRefusal is an error with the remedy for an operator.
type tierRefusal struct {
	error
	remedy string
}

// Serve is the handler of replication.Tiers.
func (t *Cluster) Serve(request *replication.Request) {
	r, err := backing.ParseRequest(request.Payload)
	if err != nil {
		request.Decline()
		return
	}
	var m *localdb.Database
	if r.Region != "" {
		m = t.Databases.Database(r.Region)
	}
	request.AnswerAfter(func() []byte {
		var warning string
		err := t.handleRequest(t.Process.Life, r, m, &warning)
		report := t.tierReport()
		report.Warning = warning
		if err != nil {
			report.Refusal = err.Error()
		}
		if refused, ok := errors.AsType[tierRefusal](err); ok {
			report.Remedy = refused.remedy
		}
		reply, _ := json.Marshal(report) // cannot fail for strings and numbers
		return reply
	})
}

func (t *Cluster) handleRequest(ctx context.Context, r backing.Request, m *localdb.Database, warning *string) error {
	switch r.Action {
	case backing.Show:
		return nil
	case backing.Accept:
		return t.acceptMasters(ctx)
	case backing.Sync:
		return syncTier(ctx, m, (*backing.Database).Sync)
	case backing.Recompare:
		return syncTier(ctx, m, (*backing.Database).Recompare)
	}
	// The remaining actions change the setting, and only one may run at a time.
	select {
	case t.changes <- struct{}{}:
		defer func() { <-t.changes }()
	default:
		return errors.New("another command is changing the tier")
	}
	state := t.awaitTier(ctx)
	var next backing.Setting
	var err error
	if r.Action == backing.TurnOn {
		next, err = t.settingAfterTurnOn(ctx, state, r, warning)
	} else {
		next, err = t.settingAfterTurnOff(ctx, state, r.Force)
	}
	if err != nil || next.Text() == state.Text() {
		return err
	}
	// Wait until this host has applied the new setting, so that the report shows it.
	defer t.awaitTier(ctx)
	return t.publishTier(ctx, state, next)
}

// acceptMasters makes each tier use the masters that it has rejected for their lower epochs. The
// other hosts follow through the log. If the masters lack keys, the writer reports that as a loss.
func (t *Cluster) acceptMasters(ctx context.Context) error {
	accepted := false
	for _, m := range t.Databases.Databases() {
		b := m.Backing()
		if b != nil && b.Tier() != t.state.Load().tier {
			accepted = b.Tier().Client().AcceptReported() || accepted
		}
	}
	state := t.state.Load()
	if state.client != nil && state.client.AcceptReported() {
		// A rebuilt server lacks the owner ID, which a later change of the address or password checks.
		if err := backing.SetOwner(ctx, state.client, state.Owner); err != nil {
			t.Process.Log.Warn("the accepted master of the tier does not store the cluster's ID", "error", err)
		}
		return nil
	}
	if !accepted {
		return tierRefusal{errors.New("no master of the tier is waiting to be accepted"), "lateral status shows the state of the tier"}
	}
	return nil
}

func syncTier(ctx context.Context, m *localdb.Database, sync func(*backing.Database, context.Context) error) error {
	if m != nil {
		if b := m.Backing(); b != nil {
			return sync(b, ctx)
		}
	}
	return localdb.ErrTierChanged
}

// awaitTier waits until this host has applied the current shared setting, and returns the applied
// state.
func (t *Cluster) awaitTier(ctx context.Context) *tierState {
	state := t.state.Load()
	if text, _ := t.Shared.Get(backing.SettingName); text != state.text {
		select {
		case <-state.replaced.Done():
		case <-ctx.Done():
		case <-time.After(settingstore.ChangeTimeout): // the caller then gets an outdated state, which publishTier rejects
		}
	}
	return t.state.Load()
}

func (t *Cluster) tierReport() backing.Report {
	state := t.state.Load()
	report := backing.Report{Stage: state.Stage, Servers: state.Server.Servers, Prefix: state.Server.KeyPrefix, Undone: state.Undone, Forced: state.Forced}
	if state.Stage == backing.Off && state.Forced {
		report.Keys = t.Databases.Keys()
	}
	if state.Stage == backing.Off || state.Stage == backing.On {
		return report
	}
	t.mu.Lock()
	report.Progress = t.progress
	t.mu.Unlock()
	if state.Stage == backing.Returning {
		return report
	}
	report.Keys, report.Total = 0, 0
	for _, m := range t.Databases.Databases() {
		if b := m.Backing(); b != nil {
			report.Keys, report.Total = report.Keys+min(b.Compared(), m.Keys.Table.Len()), report.Total+m.Keys.Table.Len()
		}
	}
	return report
}

// settingAfterTurnOn returns the setting that results from a TurnOn request, and prepares the
// server. If a tier is already on, the request changes how it is reached, or with Force replaces
// it.
func (t *Cluster) settingAfterTurnOn(ctx context.Context, state *tierState, r backing.Request, warning *string) (backing.Setting, error) {
	const timeout, drain = 5 * time.Second, 5 * time.Second
	r.Server.Backing, r.Server.WriteThrough, r.Server.GetOnly = true, true, false
	r.Server.GetTimeout, r.Server.DrainTimeout = cmp.Or(r.Server.GetTimeout, timeout), drain
	next := state.Setting
	next.Undone, next.Forced = "", false
	if next.Stage == backing.Returning {
		next.Stage = backing.On
	}
	if next.Stage != backing.Off && next.Server.Equal(r.Server) {
		return next, nil
	}
	next.Server, next.Auxiliary, next.Owner = r.Server, "", cmp.Or(next.Owner, newTierOwner())
	// Unless the tier is already on, the keys in memory must first be copied to the server.
	prepare := moveTier
	if next.Stage != backing.On {
		if err := checkKeySizes(t.Databases.Databases()); err != nil {
			return next, tierRefusal{err, "split or remove that key"}
		}
		next.Stage, prepare = backing.Copying, t.claimTier
	}
	err := t.withTierClient(ctx, r.Server, func(c *masters.Client, owner string) (err error) {
		*warning, err = c.Examine(ctx)
		if err != nil || owner == next.Owner { // the server has this tier's owner ID, so only the address is new
			return err
		}
		next.Owner, next.Since = newTierOwner(), 0
		if err := prepare(ctx, c, r, &next); err != nil {
			return err
		}
		return backing.SetOwner(ctx, c, next.Owner)
	})
	return next, err
}

// claimTier prepares a server to become the tier. If it already has keys under the prefix, they are
// adopted with r.Merge, deleted with r.Replace, and otherwise cause a refusal.
func (t *Cluster) claimTier(ctx context.Context, c *masters.Client, r backing.Request, next *backing.Setting) error {
	next.Began = t.Process.Clock.Next(t.Process.Now()).Time
	regions, err := backing.Regions(ctx, c)
	if err != nil || r.Merge {
		return err
	}
	if len(regions) > 0 && !r.Replace {
		return tierRefusal{fmt.Errorf("the server has keys with the prefix %s", r.Server.KeyPrefix),
			"choose another --prefix; or add --replace to delete those keys, or --merge to add them to the cluster"}
	}
	if r.Replace || t.state.Load().text != "" {
		next.Since = t.Process.Clock.Next(t.Process.Now()).UnixMilli() + 1
	}
	return backing.Clear(ctx, c) // even without keys, range tombstones may be left
}

// moveTier refuses to replace the tier in use by a server that does not have its keys, unless the
// request is forced.
func moveTier(_ context.Context, _ *masters.Client, r backing.Request, _ *backing.Setting) error {
	if r.Force {
		return nil
	}
	return tierRefusal{errors.New("the cluster has a tier, and this server lacks its keys"),
		"run lateral tier off first; or if that tier is permanently lost, discard its keys with --force"}
}

func (t *Cluster) ownerOfTier(ctx context.Context, server backing.Server) (owner string, err error) {
	err = t.withTierClient(ctx, server, func(_ *masters.Client, stored string) error {
		owner = stored
		return nil
	})
	return owner, err
}

// withTierClient opens a temporary connection to a server, and calls use with the owner ID that is
// stored under the prefix. It adds a remedy to common connection errors.
func (t *Cluster) withTierClient(ctx context.Context, server backing.Server, use func(c *masters.Client, owner string) error) error {
	c, _, err := t.backingConfig(server)
	if err != nil {
		return err
	}
	c.Log = slog.New(slog.DiscardHandler)
	client := masters.New(c, masters.NoneKnown)
	defer client.Close()
	var owner string
	err = client.Discover(ctx)
	if err == nil {
		owner, err = backing.Owner(ctx, client)
	} else if refusal := explainSentinel(ctx, client, err); refusal != nil {
		return refusal
	}
	switch {
	case masters.Is(err, "NOPERM"):
		return tierRefusal{err, fmt.Sprintf("give Valkey's user these rules: ~%s:* %s", c.Prefix, masters.Permissions())}
	case errors.Is(err, masters.ErrDown):
		return tierRefusal{fmt.Errorf("%s cannot reach the server: %w", t.Process.Host, err), "check the address, the password and the firewall; every host needs to reach every master"}
	case err != nil:
		return err
	}
	return use(client, owner)
}

// explainSentinel turns an error of Discover into a refusal with a remedy, if the cause is a wrong
// Sentinel configuration. Examples are a Sentinel given as a server, or an unknown master name.
// Otherwise it returns nil.
func explainSentinel(ctx context.Context, c *masters.Client, failure error) error {
	// Ask the addresses directly. A Sentinel rejects the login of Valkey's user, so the original
	// error may not reveal that the address is a Sentinel.
	names, err := c.SentinelMasters(ctx)
	isSentinel := err == nil || errors.Is(failure, masters.ErrSentinel)
	name := "NAME"
	if len(names) == 1 {
		name = names[0]
	}
	switch {
	case c.Master == "" && isSentinel:
		return tierRefusal{fmt.Errorf("%s is a Sentinel%s", strings.Join(c.Addrs, ","), describeMonitored(names)), "add --sentinel " + name}
	case c.Master == "":
		return nil
	case masters.Is(err, "NOAUTH", "WRONGPASS"):
		return tierRefusal{fmt.Errorf("the Sentinels refuse the login: %w", err), "give their password with --sentinel-password-file"}
	case masters.IsDenied(err):
		return tierRefusal{failure, "with --sentinel, give the addresses of the Sentinels, whose port is usually 26379"}
	case isSentinel && !slices.Contains(names, c.Master):
		return tierRefusal{fmt.Errorf("no master %q is known to the Sentinel%s", c.Master, describeMonitored(names)), "use --sentinel " + name}
	}
	return nil
}

func describeMonitored(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return ", which monitors " + strings.Join(names, ", ")
}

// settingAfterTurnOff returns the setting that results from a TurnOff request. force has an effect
// only if a master is failing, or if the stage is already Returning and is stuck.
func (t *Cluster) settingAfterTurnOff(ctx context.Context, state *tierState, force bool) (backing.Setting, error) {
	next := state.Setting
	switch {
	case state.Stage == backing.Off, state.Stage == backing.Returning && !force:
		return next, nil
	case state.Stage == backing.Copying:
		return backing.Setting{Stage: backing.Off}, nil
	}
	if err := t.checkAllCurrent(); err != nil {
		return next, tierRefusal{err, "start that host, or remove it with lateral remove"}
	}
	next.Stage, next.Undone, next.Owner = backing.Returning, "", cmp.Or(next.Owner, newTierOwner())
	err := tierWork{t: t, state: state}.checkFit(ctx)
	if _, tooLarge := err.(tierRefusal); err == nil || tooLarge || (force && state.client.Failure().Err == nil) || errors.Is(err, masters.ErrMoved) {
		// Valkey answers reads, so force matters only if Returning is already stuck, as when Valkey
		// refuses writes.
		next.Forced = force && err == nil && state.Stage == backing.Returning
		return next, err
	}
	// Valkey cannot be read, so turning the tier off discards keys, which requires force.
	next.Forced = true
	if force {
		return next, nil
	}
	return next, tierRefusal{err, "bring Valkey back; or if it is permanently lost, discard the keys that only Valkey has with lateral tier off --force"}
}

// smallestRoom returns the bytes available for keys on the smallest host, and that host's name.
// room is 0 if no host has a limit.
func (t *Cluster) smallestRoom() (room int64, host string) {
	room, host = t.Process.Limiter.Budget.ReplicatedCapacity(), t.Process.Host
	if other := t.Process.Limiter.Smallest.Load(); other.Room > 0 && (room == 0 || other.Room < room) {
		room, host = other.Room, textfmt.Host(other.Host)
	}
	return room, host
}

// checkFit returns an error unless all keys fit into the memory of the smallest host, with a margin
// for concurrent writes.
func (w tierWork) checkFit(ctx context.Context) error {
	if err := w.openStored(ctx); err != nil {
		return err
	}
	var total int
	var needed int64
	backed := w.databases()
	for _, m := range w.t.Databases.Databases() {
		memory, _ := m.Keys.Table.Memory()
		if b := m.Backing(); b != nil && slices.Contains(backed, m) {
			keys, stored, err := b.Size(ctx)
			if err != nil {
				return err
			}
			total, memory = total+keys, stored
		}
		needed += memory + memory/16
	}
	w.report(func(p *backing.Progress) { p.Total = total })
	room, host := w.t.smallestRoom()
	if room > 0 && needed > room {
		return tierRefusal{fmt.Errorf("the %d keys need about %d MiB, and %s can hold %d MiB", total, needed>>20+1, host, room>>20),
			"raise maxmemory on every host, or remove keys"}
	}
	return nil
}
