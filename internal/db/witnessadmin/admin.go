// SPDX-License-Identifier: Apache-2.0

package witnessadmin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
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
	"lateral/internal/db/settingstore"
)

// Config connects an Admin with its node.
type Config struct {
	Shared     *settingstore.Store
	Replicator *replication.Replicator
	Mesh       *mesh.Mesh
	Log        *slog.Logger
}

// An Admin changes and follows the setting on one host. It is safe for concurrent use.
type Admin struct {
	config   Config
	open     Opener
	requests *mesh.Requests[stepResult]

	hasLeft, hasDroppedURL atomic.Bool // see ForgetURL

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
	c.Shared.SetSecrets(settingstore.Secrets{Strip: WithoutURL, AreNeeded: a.needsURL})
	return a
}

// Follow applies the stored setting, and from then on each change. It must be called between Replicator.Open and
// Replicator.Start.
func (a *Admin) Follow() {
	a.config.Shared.Watch(func(settingstore.Change) { a.apply() })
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
	ctx, cancel := context.WithTimeout(ctx, settingstore.ChangeTimeout)
	defer cancel()
	err = a.config.Shared.Change(ctx, func() ([]settingstore.Entry, error) {
		if old, _ := Stored(a.config.Shared); old.Server == next.Server {
			next.Row, next.AcceptedHost = old.Row, cmp.Or(next.AcceptedHost, old.AcceptedHost)
		}
		return []settingstore.Entry{next.entry()}, nil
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
	ctx, cancel := context.WithTimeout(ctx, settingstore.ChangeTimeout)
	defer cancel()
	return a.config.Shared.Change(ctx, func() ([]settingstore.Entry, error) {
		if _, isOn := Stored(a.config.Shared); !isOn {
			return nil, nil
		}
		return []settingstore.Entry{{Name: witnessEntry, Unset: true}}, nil
	})
}

// Name is the name of the setting, and Off its value in a cluster without a SQL witness.
const (
	Name = "sql-witness"
	Off  = "off"
)

const witnessEntry = "witness/sql"

// A Setting is the JSON value of the shared entry for the SQL witness.
type Setting struct {
	URL    string `json:"url,omitempty"` // contains the password; must be the first field, see WithoutURL
	Server string `json:"server"`        // the URL without the password
	Row    string `json:"row"`           // random, because clusters that share a table may have the same name
	// AcceptedHost is the name of the host on whose machine the operator has accepted the server, or "".
	AcceptedHost string `json:"accepted_host,omitempty"`
}

// Stored returns the setting, and whether the cluster has a SQL witness.
func Stored(settings *settingstore.Store) (s Setting, isOn bool) {
	text, isOn := settings.Get(witnessEntry)
	if isOn {
		json.Unmarshal([]byte(text), &s) // an unreadable entry has no URL, which the status then reports
	}
	return s, isOn
}

// entry returns the shared entry that stores s.
func (s Setting) entry() settingstore.Entry {
	text, _ := json.Marshal(s) // strings cannot fail
	return settingstore.Entry{Name: witnessEntry, Value: string(text)}
}

// WithoutWitness returns the shared settings without the SQL witness. A host that leaves its cluster keeps these.
func WithoutWitness(entries []settingstore.Entry) []settingstore.Entry {
	return slices.DeleteFunc(slices.Clone(entries), func(e settingstore.Entry) bool { return e.Name == witnessEntry })
}

// A Store is a cluster's row on a SQL server. It must be comparable, and safe for concurrent use.
type Store interface {
	arbiter.Store
	arbiter.Inspector
	// Instance returns a value that differs between two servers that replicate to each other. It writes nothing.
	Instance(ctx context.Context) (string, error)
	WriteTestRow(ctx context.Context, name, value string) error
	ReadTestRow(ctx context.Context, name string) (string, error) // "" if there is no such row
	DeleteTestRow(ctx context.Context, name string) error
	// Address returns the IP address that the last successful read has used, if any. It must not block.
	Address() netip.Addr
	// Renew logs in again, and returns the error that Inspect reports from then on.
	Renew(ctx context.Context) error
	Close()
}

// An Opener returns the store for the named row on the server at url, without connecting. server is the URL without its
// password. An error must not contain the password either.
type Opener func(url, row string) (store Store, server string, err error)

type openerKey struct{}

// WithOpener returns a context for lateral.Open that lets the node use a SQL witness.
func WithOpener(ctx context.Context, open Opener) context.Context {
	return context.WithValue(ctx, openerKey{}, open)
}

var errNoDrivers = errors.New("this host is a Go program that embeds Lateral, and has no SQL drivers")

func openerOf(ctx context.Context) Opener {
	if open, _ := ctx.Value(openerKey{}).(Opener); open != nil {
		return open
	}
	return func(string, string) (Store, string, error) { return nil, "", errNoDrivers }
}

// An unusableStore stands in for a store that this host cannot open. The host then reports the reason, and still does
// not take over by timeout.
type unusableStore struct{ err error }

func (s *unusableStore) Read(context.Context) (arbiter.Row, error) { return arbiter.Row{}, s.err }

func (s *unusableStore) Swap(context.Context, arbiter.Row, string) (bool, error) { return false, s.err }

// The following functions keep the URL, which contains the password, away from the hosts that never connect to the SQL server.

var errNoURL = errors.New("this host has not received the URL, which only hosts with all keys store")

// WithoutURL returns an entry of the shared settings without the URL of the SQL witness. Any other entry is unchanged.
//
// The result keeps the version. It loses against the whole entry in every release, because equal versions are decided by
// the greater value, and {"url" is greater than {"server".
func WithoutURL(e settingstore.Entry) settingstore.Entry {
	if e.Name != witnessEntry || e.Unset {
		return e
	}
	var s Setting
	json.Unmarshal([]byte(e.Value), &s) // an unreadable entry becomes an empty setting
	s.URL = ""
	text, _ := json.Marshal(s) // strings cannot fail
	e.Value = string(text)
	return e
}

// needsURL reports whether this host may have to connect to the SQL server.
func (a *Admin) needsURL() bool {
	return a.config.Replicator.Role() == cache.FullPeer && !a.config.Replicator.IsLight() && !a.hasLeft.Load()
}

// ForgetURL deletes the URL from the settings file of a host that leaves its cluster.
func (a *Admin) ForgetURL() error {
	a.hasLeft.Store(true)
	return a.dropNeedlessURL()
}

// dropNeedlessURL rewrites the settings file once this host does not need the URL. The file has the URL if the host has
// just been removed or has changed its kind. A file that release a7161a0a has written always has it.
func (a *Admin) dropNeedlessURL() error {
	if s, _ := Stored(a.config.Shared); s.URL == "" || a.needsURL() || a.hasDroppedURL.Load() {
		return nil
	}
	err := a.config.Shared.Rewrite()
	a.hasDroppedURL.Store(err == nil)
	return err
}

// linksAreUnencrypted reports whether a link between the hosts may lack TLS.
func (a *Admin) linksAreUnencrypted() bool {
	c := a.config.Mesh.Config()
	return c.Guard == nil || c.AllowPlain
}

// Status returns the state of the SQL witness as this host sees it, or nil if the cluster has none.
func (a *Admin) Status() *cache.SQLWitnessStatus {
	from := a.config.Replicator.Views.ArbiterStatus()
	if !from.Enabled {
		return nil
	}
	s, isOn := Stored(a.config.Shared)
	st := &cache.SQLWitnessStatus{Server: s.Server, Used: from.Used, Ready: from.Ready, Disagrees: from.Disagrees,
		FailingFor: a.noteFailure(from), Unencrypted: isOn && a.linksAreUnencrypted()}
	for i, h := range from.Hosts {
		routes := [2]arbiter.Route{from.Hosts[0].Route, from.Hosts[1].Route}
		st.Hosts = append(st.Hosts, cache.SQLWitnessHost{Name: h.Name, Self: h.Self, State: accessOf(h), Problem: mesh.Clean(h.Problem, maxProblem),
			Refused: h.Refused, ServerIsLocal: serverMachines(routes[0], routes[1])[i], Pooled: h.Pooled, SharesPool: h.SharesPool})
		if onlyServerMachine(routes[0], routes[1]) == i {
			st.LocalAccepted = h.Name == s.AcceptedHost
		}
	}
	switch {
	case from.LacksToken && !from.Claiming && !a.config.Replicator.Loading():
		st.Wait = cache.SQLWitnessCannotChoose
	case !from.Claiming, from.Outcome == arbiter.Won:
	case from.Outcome == arbiter.Lost:
		st.Wait = cache.SQLWitnessChoseOther
	case from.Outcome == arbiter.Void:
		st.Wait = cache.SQLWitnessCannotChoose
	default:
		st.Wait = cache.SQLWitnessUnanswered
	}
	return st
}

func accessOf(h replication.ArbiterHost) string {
	switch {
	case h.Problem != "":
		return cache.SQLWitnessFailing
	case !h.HasChecked():
		return cache.SQLWitnessUnknown
	}
	return cache.SQLWitnessReachable
}

// noteFailure updates the time since which the witness has been failing, and returns how long ago that was. A host that
// is missing or catching up also makes the witness unready, but that is no failure of the witness.
func (a *Admin) noteFailure(st replication.ArbiterStatus) time.Duration {
	hasProblem := slices.ContainsFunc(st.Hosts, func(h replication.ArbiterHost) bool { return h.Problem != "" })
	lacksHost := slices.ContainsFunc(st.Hosts, func(h replication.ArbiterHost) bool { return !h.Linked || !h.InSync })
	isFailing := hasProblem || st.Disagrees || (st.Used && !st.Ready && !lacksHost)
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !isFailing:
		a.failingSince = time.Time{}
		return 0
	case a.failingSince.IsZero():
		a.failingSince = time.Now()
	}
	return time.Since(a.failingSince).Truncate(time.Second)
}
