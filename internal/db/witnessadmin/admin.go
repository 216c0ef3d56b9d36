// SPDX-License-Identifier: Apache-2.0

package witnessadmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/arbiter"
	"lateral/internal/db/shared"
)

// Config connects an Admin with its node.
type Config struct {
	Shared     *shared.Store
	Replicator *replication.Replicator
	Mesh       *mesh.Mesh
	Log        *slog.Logger
}

// An Admin changes and follows the setting on one host. It is safe for concurrent use.
type Admin struct {
	config   Config
	open     Opener
	requests *mesh.Requests[stepResult]

	hasLeft, hasDroppedURL atomic.Bool // see password.go

	mu      sync.Mutex // guards the fields below
	applied Setting    // zero while the witness is off
	isOn    bool
	store   Store   // nil unless the setting could be opened
	retired []Store // replaced stores, which Run closes
	// failingSince is the time since which an error has kept the witness from being ready, or zero.
	failingSince time.Time
}

// New returns an Admin, and registers its frames with a mesh that is not running yet. ctx is the context of lateral.Open.
func New(ctx context.Context, c Config) *Admin {
	a := &Admin{config: c, open: openerOf(ctx), requests: mesh.NewRequests[stepResult](c.Mesh)}
	a.handleFrames()
	c.Shared.SetSecrets(shared.Secrets{Strip: WithoutURL, AreNeeded: a.needsURL})
	return a
}

// Follow applies the stored setting, and from then on each change. It must be called between Replicator.Open and
// Replicator.Start.
func (a *Admin) Follow() {
	a.config.Shared.Watch(func(shared.Change) { a.apply() })
}

// apply gives the replicator the store of the current setting. It does not block.
func (a *Admin) apply() {
	s, isOn := Stored(a.config.Shared)
	a.mu.Lock()
	defer a.mu.Unlock()
	if isOn == a.isOn && s.URL == a.applied.URL && s.Row == a.applied.Row {
		return
	}
	if a.store != nil {
		a.retired = append(a.retired, a.store)
	}
	a.applied, a.isOn, a.store, a.failingSince = s, isOn, nil, time.Time{}
	if !isOn {
		a.config.Log.Info("the SQL witness is turned off")
		a.config.Replicator.Views.SetArbiter(nil)
		return
	}
	a.config.Log.Info("the cluster has a SQL witness", "server", s.Server)
	store, _, err := a.openStore(s.URL, s.Row)
	if err != nil {
		a.config.Replicator.Views.SetArbiter(&unusableStore{err})
		return
	}
	a.store = store
	a.config.Replicator.Views.SetArbiter(store)
}

// openStore returns the store for a row, without connecting. server is the URL without its password.
func (a *Admin) openStore(url, row string) (store Store, server string, err error) {
	if url == "" {
		return nil, "", errNoURL
	}
	if store, server, err = a.open(url, row); err != nil {
		return nil, "", err
	}
	return &locatedStore{store, a}, server, nil
}

// disagreementRetry is the time between two fresh logins while the hosts reach different servers.
const disagreementRetry = 10 * time.Second

// Run does the background work of the setting until ctx ends.
func (a *Admin) Run(ctx context.Context) {
	changed, stop := a.config.Shared.Changes()
	defer stop()
	defer a.closeStores(true)
	var renewedAt time.Time
	var renewals sync.WaitGroup
	defer renewals.Wait()
	for ctx.Err() == nil {
		a.closeStores(false)
		var again <-chan time.Time
		if _, isOn := Stored(a.config.Shared); isOn {
			st := a.config.Replicator.Views.ArbiterStatus()
			a.noteFailure(st)
			// The server's name may have moved, while this host's connection still leads to the old server.
			if st.Disagrees && time.Since(renewedAt) >= disagreementRetry {
				renewedAt = time.Now()
				renewals.Go(func() { a.Renew(ctx) })
			}
			_ = a.dropNeedlessURL() // the node reports a settings file that cannot be written
			again = time.After(time.Second)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-again:
		}
	}
}

func (a *Admin) closeStores(includingCurrent bool) {
	a.mu.Lock()
	stores := a.retired
	if includingCurrent && a.store != nil {
		stores, a.store = append(stores, a.store), nil
	}
	a.retired = nil
	a.mu.Unlock()
	for _, store := range stores {
		store.Close()
	}
}

// Set makes the SQL server at url the cluster's witness, provided that all hosts can use it. It then waits briefly until
// a failover would work. acceptsHost means that the operator has agreed to a server on the machine of a host. No error
// contains the password.
func (a *Admin) Set(ctx context.Context, url string, acceptsHost bool) error {
	next, found, err := a.try(ctx, url)
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if acceptsHost {
		next.AcceptedHost = found.OnHost
	}
	ctx, cancel := context.WithTimeout(ctx, shared.ChangeTimeout)
	defer cancel()
	err = a.config.Shared.Change(ctx, func() ([]shared.Entry, error) {
		if old, _ := Stored(a.config.Shared); old.Server == next.Server {
			next.Row, next.AcceptedHost = old.Row, cmp.Or(next.AcceptedHost, old.AcceptedHost)
		}
		return []shared.Entry{next.entry()}, nil
	})
	if err == nil {
		a.awaitReady(ctx)
	}
	return err
}

// Try tests a URL as Set does, but changes no setting.
func (a *Admin) Try(ctx context.Context, url string) (Findings, error) {
	_, found, err := a.try(ctx, url)
	if err != nil {
		return found, fmt.Errorf("nothing was changed: %w", err)
	}
	return found, nil
}

// try returns the setting for url, after all hosts have passed the test with it.
func (a *Admin) try(ctx context.Context, url string) (s Setting, found Findings, err error) {
	s = Setting{URL: url, Row: fmt.Sprintf("%016x", rand.Uint64())}
	if len(url) > maxURL {
		return s, found, fmt.Errorf("the URL has more than %d bytes", maxURL)
	}
	store, server, err := a.open(url, s.Row)
	if err != nil {
		return s, found, err
	}
	store.Close()
	s.Server = server
	hosts, err := a.testedHosts()
	if err != nil {
		return s, found, err
	}
	found, err = a.testHosts(ctx, s, hosts)
	return s, found, err
}

// Renew makes this host log in to the SQL server again, and returns the resulting state and problem. The state is
// unknown on a host that does not use the server.
func (a *Admin) Renew(ctx context.Context) cache.SQLWitnessHost {
	a.mu.Lock()
	store := a.store
	a.mu.Unlock()
	isSelf := func(h replication.ArbiterHost) bool { return h.Self }
	if store == nil || !slices.ContainsFunc(a.config.Replicator.Views.ArbiterStatus().Hosts, isSelf) {
		return cache.SQLWitnessHost{State: cache.SQLWitnessUnknown}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := store.Renew(ctx); err != nil {
		return cache.SQLWitnessHost{State: cache.SQLWitnessFailing, Problem: mesh.Clean(err.Error(), maxProblem), Refused: errors.Is(err, arbiter.ErrRefused)}
	}
	return cache.SQLWitnessHost{State: cache.SQLWitnessReachable}
}

// testedHosts returns the hosts that may have to ask the witness. It fails unless all of them can be tested now.
func (a *Admin) testedHosts() (hosts []replication.HostState, _ error) {
	for _, h := range a.config.Replicator.Views.Hosts() {
		switch {
		case !h.Listed || h.Ephemeral:
		case !h.Linked || h.Silent || h.Restarted || h.Loading:
			return nil, fmt.Errorf("%s is not connected, or is still starting; lateral status shows its state", textfmt.Host(h.Name))
		case !h.Witness:
			hosts = append(hosts, h)
		}
	}
	if len(hosts) < 2 {
		return nil, errors.New("a SQL witness needs two hosts that keep all keys on disk, and are not ephemeral; lateral invite adds a host")
	}
	return hosts, nil
}

// readyTimeout limits the wait for the hosts to agree on the first token, which can take a periodic check.
const readyTimeout = arbiter.CheckInterval + 3*time.Second

func (a *Admin) awaitReady(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for ctx.Err() == nil {
		sleep.For(ctx, 50*time.Millisecond)
		if st := a.config.Replicator.Views.ArbiterStatus(); st.Ready || (st.Enabled && !st.Used) {
			return
		}
	}
}

// TurnOff removes the cluster's SQL witness, if it has one. It needs a primary, but neither the SQL server nor the other
// host.
func (a *Admin) TurnOff(ctx context.Context) error {
	if _, isOn := Stored(a.config.Shared); isOn && a.config.Replicator.Status().Obstacle != "" {
		return errors.New("nothing was changed: this host has no primary; start the other host, or run lateral takeover if it is gone for good")
	}
	ctx, cancel := context.WithTimeout(ctx, shared.ChangeTimeout)
	defer cancel()
	return a.config.Shared.Change(ctx, func() ([]shared.Entry, error) {
		if _, isOn := Stored(a.config.Shared); !isOn {
			return nil, nil
		}
		return []shared.Entry{{Name: witnessEntry, Unset: true}}, nil
	})
}
