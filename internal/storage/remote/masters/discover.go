// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
)

// Discover looks up the masters, and updates the layout. It must not be called concurrently.
func (c *Client) Discover(ctx context.Context) (first error) {
	if c.Master != "" {
		return c.discoverBySentinels(ctx)
	}
	if c.Layout().Mode == "cluster" {
		err := c.discoverCluster(ctx, nil)
		// After an error reply, check whether the address now leads to a standalone server.
		if !Is(err, "ERR") {
			return err
		}
	}
	for _, addr := range c.sources(nil) {
		next, err := c.layoutAt(ctx, addr)
		if err == nil {
			err = c.checkOwner(ctx, addr, next)
		}
		if err != nil {
			first = cmp.Or(first, err)
			continue
		}
		c.setSource(addr)
		if next.Mode == "cluster" {
			return c.discoverCluster(ctx, next)
		}
		return c.adopt(c.beginSurvey(), finding{layout: next, confirmed: next.Masters})
	}
	return first
}

// discoverBySentinels asks all Sentinels, and adopts the master with the highest epoch.
func (c *Client) discoverBySentinels(ctx context.Context) error {
	began := c.beginSurvey()
	reports, err := c.dialer.askSentinels(ctx, began.thorough)
	if err != nil {
		return err
	}
	verdict, complete := resolveClaims(began.claims, reports), len(reports) == len(c.Addrs)
	_, err = c.layoutAt(ctx, verdict.Newest[0].Addr)

	// Never leave a working master for a lower epoch. Even a complete survey can be outdated, if its
	// address is a load balancer in front of the Sentinels.
	mayLower := complete && (verdict.Conflict == nil || err != nil)
	// With equal epochs, an operator has given the Sentinels another master, or an ACL hides the epochs.
	agreeing := slices.DeleteFunc(slices.Clone(reports), func(r ClaimsReport) bool { return !slices.Equal(r.Claims, verdict.Reported) })
	reassigned := verdict.IsTie && 2*len(agreeing) > len(c.Addrs)
	f := c.decide(ctx, "sentinel", Answers{verdict, reports, complete}, mayLower || reassigned, len(c.Addrs))
	if f.claims[0].Addr != verdict.Newest[0].Addr {
		_, err = c.layoutAt(ctx, f.claims[0].Addr)
	}
	// Outdated Sentinels need no operator while the master works, and an absent Sentinel may know it.
	if err == nil && !complete && !reassigned {
		f.conflict = nil
	}
	// Do not start with a server that is unusable. But do leave a replaced master for a server that
	// is merely unreachable, since the replaced master will discard its writes.
	if err != nil && (c.Layout().Mode == "" || !errors.Is(err, ErrDown)) {
		f.layout, f.confirmed = c.Layout(), nil
	}
	return cmp.Or(c.adopt(began, f), err)
}

// maxSurveyed is how many nodes of a large Cluster one lookup asks. The nodes take turns.
const maxSurveyed = 16

// discoverCluster asks the nodes of a Cluster, and adopts the master with the highest epoch for each
// slot. At the first lookup, seed is the layout according to one node. It is nil otherwise.
func (c *Client) discoverCluster(ctx context.Context, seed *Layout) error {
	began, layout := c.beginSurvey(), cmp.Or(seed, c.Layout())
	survey := Survey{Addrs: c.sources(layout.Nodes), Ask: c.surveyNode}
	if !began.thorough {
		survey.Addrs = takeTurns(survey.Addrs, began.number)
		survey.Voters = slices.DeleteFunc(slices.Clone(survey.Addrs), func(addr string) bool { return !slices.Contains(layout.Masters, addr) })
	}
	reports, err := survey.Run(ctx, c.Silent/2, &c.tasks)
	if err != nil {
		return err
	}
	reports, continues, err := c.keepOwnCluster(ctx, began.claims, reports)
	if err != nil {
		return err
	}
	answers := Answers{resolveClaims(began.claims, reports), reports, allNodesAnswered(reports)}
	f := c.decide(ctx, "cluster", answers, answers.IsComplete, len(reports))
	// Do not mix the masters of two Clusters.
	if f.conflict != nil && !continues {
		f.claims, f.layout, f.confirmed = began.claims, newLayout("cluster", began.claims, f.layout.Nodes), nil
	}
	return c.adopt(began, f)
}

// takeTurns returns at most maxSurveyed addresses: the first, and different others in each turn.
func takeTurns(addrs []string, turn uint64) []string {
	if len(addrs) <= maxSurveyed {
		return addrs
	}
	others := addrs[1:]
	start := turn * (maxSurveyed - 1) % uint64(len(others))
	return slices.Concat(addrs[:1], others[start:], others[:start])[:maxSurveyed]
}

// keepOwnCluster drops the reports of other Clusters, which may have taken over the address of a
// node. continues is false if no node knows any of the known masters. The first Cluster that passes
// checkOwner is then chosen.
func (c *Client) keepOwnCluster(ctx context.Context, known Claims, reports []ClaimsReport) (_ []ClaimsReport, continues bool, err error) {
	continues = slices.ContainsFunc(reports, func(r ClaimsReport) bool { return r.Knows(known) })
	for i := 0; i < len(reports) && !continues; i++ {
		known = reports[i].Claims
		err = c.checkOwner(ctx, reports[i].From, newLayout("cluster", known, nil))
		if err == nil {
			break
		}
	}
	return slices.DeleteFunc(reports, func(r ClaimsReport) bool { return !r.Knows(known) }), continues, err
}

// surveyNode returns the report of a Cluster node. It fails at once while an earlier lookup is still
// waiting for that node, so that requests do not pile up behind a frozen server.
func (c *Client) surveyNode(ctx context.Context, addr string) (ClaimsReport, error) {
	to := endpoint{addr, forLookups}
	conn := c.connectionTo(to)
	first := conn != nil && conn.probing.CompareAndSwap(false, true)
	if !first {
		return ClaimsReport{}, fmt.Errorf("%w: %s: %v", ErrDown, addr, errNoProgress)
	}
	defer conn.probing.Store(false)
	report, _, err := c.askNode(ctx, to)
	return report, err
}

func (c *Client) askNode(ctx context.Context, to endpoint) (ClaimsReport, Nodes, error) {
	replies := c.exchange(ctx, to, c.maxWait(), Command{"CLUSTER", "NODES"}, Command{"CLUSTER", "SLOTS"})
	nodes := replies[0].text()
	report, err := parseCluster(to.addr, nodes, &replies[1].ValkeyMessage)
	return report, Nodes(nodes), cmp.Or(replies[1].Err, err)
}

func (c *Client) setSource(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.source = addr
}

// sources returns the configured addresses, the given nodes and all remembered nodes, starting with
// c.source.
func (c *Client) sources(nodes []string) []string {
	all := slices.Clone(c.Addrs)
	known, _ := c.known()
	for _, addr := range slices.Concat(nodes, known, c.Claims().Addrs()) {
		if !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	c.mu.Lock()
	first := max(slices.Index(all, c.source), 0)
	c.mu.Unlock()
	return slices.Concat(all[first:], all[:first])
}

// ErrSentinel means that an address which should be a data server is a Sentinel.
var ErrSentinel = errors.New("is a Sentinel")

// ErrReplica means that an address which should be a master is a replica.
var ErrReplica = errors.New("is a replica")

// CheckMaster returns an error unless a server answers, and is neither a Sentinel nor a replica.
func (c *Client) CheckMaster(ctx context.Context, addr string) error {
	_, err := c.layoutAt(ctx, addr)
	return err
}

// SentinelMasters returns the names of the masters that the first Sentinel to answer monitors. It
// fails if no configured address is a Sentinel.
func (c *Client) SentinelMasters(ctx context.Context) ([]string, error) {
	return c.dialer.SentinelMasters(ctx)
}

// layoutAt returns the layout according to one server. It fails for a Sentinel, and for a replica outside a Cluster.
func (c *Client) layoutAt(ctx context.Context, addr string) (*Layout, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Silent/2)
	defer cancel()
	about, err := c.hello(ctx, addr)
	switch {
	case err != nil:
		return nil, err
	case about["mode"] == "sentinel":
		return nil, fmt.Errorf("%s %w", addr, ErrSentinel)
	case about["mode"] == "cluster":
		report, _, err := c.askNode(ctx, endpoint{addr, forReads})
		return newLayout("cluster", report.Claims, report.Nodes), err
	// Reconnect, because after a failover the DNS name of a managed server points to the new
	// master, while open connections stay with the old one.
	case about["role"] == "replica":
		c.mu.Lock()
		defer c.mu.Unlock()
		c.dropLocked(addr)
		return nil, fmt.Errorf("%s %w", addr, ErrReplica)
	}
	return newLayout("standalone", AllSlots(Master{Addr: addr}), nil), nil
}

func (c *Client) hello(ctx context.Context, addr string) (map[string]string, error) {
	reply := c.pipeline(ctx, addr, Command{"HELLO", "3"})[0]
	fields, _ := reply.AsMap()
	about := map[string]string{}
	for name, field := range fields {
		value, _ := field.ToAny()
		about[name] = fmt.Sprint(value)
	}
	return about, reply.Err
}

// checkOwner returns an error if a newly found server does not store this Lateral cluster's owner
// ID. Such a server holds other data, so every key would seem to be absent there. Examples are one
// of several standalone servers in a ccf file, or a remembered address that another Valkey Cluster
// has taken over.
func (c *Client) checkOwner(ctx context.Context, addr string, next *Layout) error {
	last := c.Layout()
	_, owner := c.known()
	continues := slices.ContainsFunc(next.Masters, func(m string) bool { return slices.Contains(last.Masters, m) })
	named := slices.Contains(c.Addrs, addr) && (len(c.Addrs) == 1 || next.Mode == "cluster")
	if continues || named || owner == "" {
		return nil
	}
	reply := c.Send(ctx, next.MasterOf(c.OwnerKey()), Command{"HGETALL", c.OwnerKey()})[0]
	if fields, _ := reply.AsStrMap(); fields[OwnerField] != owner {
		return cmp.Or(reply.Err, fmt.Errorf("%s lacks the keys of this cluster", addr))
	}
	return nil
}
