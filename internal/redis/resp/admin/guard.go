// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyloss"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/setting"
	"lateral/internal/storage/eviction"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/backup"
)

// This file connects package keyloss to the server. It predicts what a step would destroy, and saves
// the keys that the step may drop before the step is carried out.

// runGuard implements LATERAL.GUARD, which takes a keyloss.Request and returns a keyloss.Outcome.
func runGuard(c *Client, args [][]byte) error {
	var r keyloss.Request
	malformed := json.Unmarshal(args[1], &r)
	switch {
	case c.server.archive == nil:
		return errNoBackups
	case malformed != nil:
		return command.ErrSyntax
	}
	defer c.conn.BeginLongCommand()()
	return c.answer(c.server.guardStep(c.server.host.Stopped, r), nil)
}

// ServeGuard is the handler of replication.Guard.
func (s *Server) ServeGuard(request *replication.Request) {
	var r keyloss.Request
	err := json.Unmarshal(request.Payload, &r)
	// By counting the keys of one prefix after another, a witness could work out their names.
	if err != nil || s.archive == nil || (r.Removal != nil && request.FromWitness) {
		request.Decline()
		return
	}
	request.AnswerAfter(func() []byte {
		outcome := s.guardStepHere(s.host.Stopped, r)
		outcome.RestoreOn = s.host.Archive.Name
		text, _ := json.Marshal(outcome) // cannot fail for strings
		return text
	})
}

// saveBeforeSet saves the keys that a CONFIG SET with these names and values may evict. If the keys
// should be saved but cannot be, it returns the error for that CONFIG SET. The client must not be
// running a transaction, because a snapshot needs the command lock.
func (c *Client) saveBeforeSet(pairs [][]byte) error {
	s, r := c.server, keyloss.Request{Set: map[string]string{}, Save: true}
	for i := 0; i+1 < len(pairs); i += 2 {
		name := settingName(pairs[i])
		if !keyloss.MayEvict(name) {
			continue
		}
		// Applications repeat their CONFIG SET at every start, which should cost nothing.
		a, err := s.parseAssignment(name, string(pairs[i+1]), s.host.Settings.Get)
		if err == nil && (a.row == setting.MaxMemory || a.value.Text != s.host.EvictionSettings()[name].Value) {
			r.Set[name] = string(pairs[i+1])
		}
	}
	if len(r.Set) == 0 || s.archive == nil {
		return nil
	}
	defer c.conn.BeginWait()()
	outcome := s.guardStep(c.session.Context(), r)
	switch {
	case outcome.Failure != "":
		return fmt.Errorf("the keys that it may evict cannot be saved: %s (lateral config set --force does not save them)", outcome.Failure)
	case outcome.NotKept != "":
		s.host.Logger.Warn("CONFIG SET may evict keys, which cannot be restored", "client", c.conn.String(), "why", outcome.NotKept)
	}
	return nil
}

// guardStep answers a request on this host if the host has all keys, and otherwise asks the
// primary.
func (s *Server) guardStep(ctx context.Context, r keyloss.Request) keyloss.Outcome {
	o := s.host.Replicator
	if o == nil || !o.HasView() || (o.Reads.HasLease() && !s.host.IsLight() && !s.host.IsWitness()) {
		return s.guardStepHere(ctx, r)
	}
	// The primary must not mistake this host's settings, such as maxmemory, for its own.
	ofCluster := r
	ofCluster.Set = maps.Clone(r.Set)
	maps.DeleteFunc(ofCluster.Set, func(name, _ string) bool {
		return setting.Lookup(name) == setting.MaxMemory || name == setting.MaxClients.Name
	})
	if len(ofCluster.Set)+len(r.Unset) == 0 && r.Removal == nil {
		return s.guardStepHere(ctx, r)
	}
	outcome, err := s.guardStepOnPrimary(ctx, ofCluster)
	// A replica that is catching up can load the primary's restore points itself.
	if !s.host.IsLight() && !s.host.IsWitness() {
		outcome.RestoreOn = ""
	}
	switch {
	case errors.Is(err, replication.ErrUnsuited) && r.Removal != nil && s.host.IsWitness():
		return keyloss.Outcome{Failure: "this host is a witness, and has no access to keys"}
	case errors.Is(err, replication.ErrUnsuited):
		return keyloss.Outcome{Effects: []string{"The primary cannot tell whether this drops keys."},
			NotKept: "the primary serves no Redis clients"}
	case err != nil:
		return keyloss.Outcome{Failure: "the primary has not answered: " + err.Error()}
	}
	return outcome
}

func (s *Server) guardStepOnPrimary(ctx context.Context, r keyloss.Request) (outcome keyloss.Outcome, err error) {
	// Limit the wait for a primary, but not the time that the primary takes to save the keys.
	calls := &s.host.Replicator.Calls
	reachCtx, cancel := context.WithTimeout(ctx, editTimeout)
	defer cancel()
	if err := calls.Reach(reachCtx); err != nil {
		return outcome, err
	}
	request, _ := json.Marshal(r) // cannot fail for strings
	reply, err := calls.Do(ctx, replication.Guard, request)
	if err == nil {
		err = json.Unmarshal(reply, &outcome)
	}
	return outcome, err
}

func (s *Server) guardStepHere(ctx context.Context, r keyloss.Request) (outcome keyloss.Outcome) {
	var err error
	if r.Removal != nil {
		outcome, err = s.guardRemoval(ctx, r.Removal, r.Save)
	} else {
		outcome, err = s.guardSettings(ctx, r)
	}
	if err != nil {
		outcome.Failure = err.Error()
	} else if outcome.Point != "" {
		s.host.Logger.Warn("keys are about to be dropped; lateral restore can bring them back", "name", outcome.Point, "effects", outcome.Effects)
	}
	return outcome
}

func (s *Server) guardSettings(ctx context.Context, r keyloss.Request) (outcome keyloss.Outcome, err error) {
	changes := s.valuesAfter(r)
	host, err := s.describeForGuard(ctx, changes)
	if err != nil {
		return outcome, err
	}
	impact := keyloss.Assess(host, changes)
	outcome.Effects, outcome.Irreversible = impact.Effects, impact.Irreversible
	if len(impact.Regions) == 0 {
		return outcome, nil
	}
	outcome.NotKept = s.archive.WhyNotKept()
	if !r.Save || outcome.NotKept != "" {
		return outcome, nil
	}
	var estimatedBytes int64
	for _, d := range host.Databases {
		if slices.Contains(impact.Regions, d.Region) {
			estimatedBytes += d.Bytes
		}
	}
	outcome.Point, err = s.saveKeys(ctx, archive.BeforeLimit, impact.Regions, "", estimatedBytes)
	return outcome, err
}

// valuesAfter returns the values that the settings in r would get, as CONFIG GET shows them. It
// leaves out invalid values, because the step itself will reject them.
func (s *Server) valuesAfter(r keyloss.Request) map[string]string {
	values := map[string]string{}
	for name, text := range r.Set {
		a, err := s.parseAssignment(name, text, s.host.Settings.Get)
		switch {
		case err != nil:
		case a.row == setting.MaxMemory:
			values[name] = strconv.FormatInt(a.value.Number, 10)
		default:
			values[name] = a.value.Text
		}
	}
	for _, name := range r.Unset {
		row := setting.Lookup(name)
		if row == nil || row.Scope != setting.Cluster {
			continue
		}
		values[name] = row.Default
		if own, hasFlag := s.host.Directives[name]; hasFlag {
			values[name] = own.Value
		}
	}
	return values
}

// describeForGuard returns the state that keyloss.Assess needs to assess the given changes.
func (s *Server) describeForGuard(ctx context.Context, changes map[string]string) (keyloss.Host, error) {
	status := s.host.NodeStatus()
	h := keyloss.Host{Now: s.host.Archive.Now(), Settings: s.reportedOptions(), UsedMemory: status.Memory.Used(), DataLimit: s.host.DataLimit,
		Full: status.Memory.Full || status.Memory.Refusing, Clients: s.connections.Count() - 1} // the client that asks does not count
	// CONFIG GET may report allkeys-lru for a database that has reached its MaxObjects, so use the setting.
	h.Settings[eviction.PolicyName] = s.host.EvictionSettings()[eviction.PolicyName].Value
	h.Settings[setting.MaxMemory.Name] = strconv.FormatInt(status.Memory.Limit, 10)
	if order := status.Order; order != nil {
		h.IsReplica = len(order.Hosts) > 1 && !order.IsPrimary
		for _, listed := range order.Hosts {
			if listed.State == cache.HostCurrent && !listed.Primary && !listed.Witness {
				h.InSyncReplicas++
			}
		}
	}
	// A light host's keys are only a cache, and a witness has none.
	if s.host.IsLight() || s.host.IsWitness() {
		return h, nil
	}
	h.Points = s.archive.Summaries()
	s.host.Keyspace.OpenUsed()
	// Collect the databases that the changes name. Those that have never been used are empty.
	var named []int
	for name := range changes {
		number, ofDatabase := eviction.DatabaseOf(name)
		if !ofDatabase || slices.Contains(named, number) {
			continue
		}
		named = append(named, number)
		if s.host.Keyspace.Databases()[number] == nil {
			h.Databases = append(h.Databases, keyloss.Database{Region: s.host.OnDemand[number], Numbers: []int{number}})
		}
	}
	for _, region := range s.host.Keyspace.Regions() {
		regionStatus := s.host.RegionStatus(region.Name())
		d := keyloss.Database{Region: region.Name(), Numbers: s.numbersOf(region.Name()), Keys: int64(regionStatus.Elements), Bytes: regionStatus.Bytes,
			Backed: s.isBacked(region.Name())}
		// Counting the keys of a tier is slow, so do it only for a database that is being changed.
		isNamed := slices.ContainsFunc(d.Numbers, func(number int) bool { return slices.Contains(named, number) })
		if d.Backed && isNamed {
			if err := estimateTier(ctx, region, &d); err != nil {
				return h, err
			}
		}
		h.Databases = append(h.Databases, d)
	}
	return h, nil
}

// estimateTier replaces the size of the keys in memory with an estimate for all keys in the backing
// tier. It assumes that the keys in memory are of average size.
func estimateTier(ctx context.Context, region *keyspace.Region, d *keyloss.Database) error {
	keys, counted, err := region.CountBacked(ctx)
	if err != nil || !counted {
		return err
	}
	meanBytes := int64(16 << 10) // a generous guess, for a database with no key in memory
	if d.Keys > 0 {
		meanBytes = d.Bytes / d.Keys
	}
	d.Keys, d.Bytes = int64(keys), int64(keys)*meanBytes
	return nil
}

func (s *Server) isBacked(region string) bool {
	if s.host.Backing == nil || s.host.Backing(region) == nil {
		return false
	}
	backed, _ := s.host.Backing(region).State()
	return backed
}

// numbersOf returns the numbers of the open databases that are stored in a region, in ascending
// order.
func (s *Server) numbersOf(region string) (numbers []int) {
	for number, d := range s.host.Keyspace.Databases() {
		if d.Base.Name() == region {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	return numbers
}

func (s *Server) guardRemoval(ctx context.Context, r *keyloss.Removal, save bool) (outcome keyloss.Outcome, err error) {
	region := s.host.Keyspace.RegionNamed(r.Region)
	if region == nil {
		return outcome, fmt.Errorf("%s is not served to Redis clients", textfmt.Region(r.Region))
	}
	loadCtx, cancel := context.WithTimeout(ctx, editTimeout)
	defer cancel()
	if err := region.AwaitLoaded(loadCtx); err != nil {
		return outcome, err
	}
	if len(r.Prefix) == 0 {
		return s.guardFlush(r.Region), nil
	}
	return s.guardPrefix(ctx, region, string(r.Prefix), save)
}

func (s *Server) guardPrefix(ctx context.Context, region *keyspace.Region, prefix string, save bool) (outcome keyloss.Outcome, err error) {
	keys, err := region.CountPrefix(ctx, prefix)
	if err != nil {
		return outcome, err
	}
	status := s.host.RegionStatus(region.Name())
	removed := fmt.Sprintf("with the prefix %.100q from %s", prefix, textfmt.Region(region.Name()))
	// The removal also reaches the keys that this host can neither count nor save.
	holder := s.otherHolder(&status)
	switch {
	case keys == 0 && holder == "":
		return outcome, nil
	case keys == 0:
		return keyloss.Outcome{Effects: []string{"This removes all keys " + removed + "."}, NotKept: "only " + holder + " may have such keys"}, nil
	}
	outcome.Effects = []string{fmt.Sprintf("This removes %s %s.", textfmt.Count(keys, "key"), removed)}
	if holder != "" {
		outcome.Effects = append(outcome.Effects, "It also removes the matching keys that only "+holder+" has, which cannot be restored.")
		outcome.Irreversible = true
	}
	outcome.NotKept = s.archive.WhyNotKept()
	if save && outcome.NotKept == "" {
		meanBytes := status.Bytes / int64(max(status.Elements, 1))
		outcome.Point, err = s.saveKeys(ctx, archive.BeforeRemoval, []string{region.Name()}, prefix, int64(keys)*meanBytes)
	}
	return outcome, err
}

// otherHolder says who may have keys of a region that are missing from this host's snapshots. It
// returns "" if the snapshots are complete.
func (s *Server) otherHolder(status *cache.RegionStatus) string {
	switch {
	case s.isBacked(status.Region):
		return ""
	case len(status.Remotes) > 0:
		return "the remote tier"
	case status.Incomplete != "", coherence.Mode(status.Mode).Invalidated():
		return "another node"
	}
	return ""
}

func (s *Server) guardFlush(region string) (outcome keyloss.Outcome) {
	status := s.host.RegionStatus(region)
	switch {
	case s.isBacked(region), len(status.Disks)+len(status.Remotes) > 0:
		return keyloss.Outcome{Effects: []string{"This removes all keys from " + textfmt.Region(region) + " and its tier."},
			NotKept: "a flush saves nothing for a database with a tier"}
	case status.Elements == 0:
		return outcome
	default:
		var fileBytes int64
		if files := s.host.NodeStatus().Persistence; files != nil {
			fileBytes = files.Bytes
		}
		outcome.NotKept = s.archive.WhyFlushNotKept(fileBytes, status.Bytes)
	}
	outcome.Effects = []string{fmt.Sprintf("This empties %s, which has %s.", textfmt.Region(region), textfmt.Count(status.Elements, "key"))}
	return outcome
}

// maxSnapshotWait limits how long a step waits for another snapshot, which a slow client may be
// downloading.
const maxSnapshotWait = time.Minute

// saveKeys stores the regions' keys that start with prefix as a restore point, and returns the name
// of the point. estimatedBytes is the approximate size of these keys.
func (s *Server) saveKeys(ctx context.Context, kind archive.Kind, regions []string, prefix string, estimatedBytes int64) (point string, err error) {
	take := func(ctx context.Context) (*backup.Snapshot, error) {
		// The snapshot copies the keys to a temporary file, which must not displace restore points either.
		if err := s.archive.CheckSpace(estimatedBytes); err != nil {
			return nil, err
		}
		return backup.Take(ctx, s.host.Keyspace, backup.Subset(s.host.SnapshotOfPrefix(prefix), regions, prefix))
	}
	err = s.withSnapshot(ctx, time.After(maxSnapshotWait), backup.Options{}, take, func(plan backup.Summary, write func(io.Writer) error) error {
		// Measure the file first, so that nothing is written unless all of it fits.
		var size byteCounter
		if err := write(&size); err != nil {
			return err
		}
		dropped := archive.Replaced{Keys: &plan.Keys, Regions: regions}
		for _, region := range regions {
			dropped.Databases = append(dropped.Databases, s.numbersOf(region)...)
		}
		slices.Sort(dropped.Databases)
		point, err = s.archive.KeepDropped(ctx, kind, dropped, int64(size), write)
		return err
	})
	return point, err
}
