// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/crypto/x509roots/fallback/bundle"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/db/backing"
	"lateral/internal/regions/region"
	"lateral/internal/storage/remote"
	"lateral/secret"
)

// remotes are the remote tiers of a node, one server for each auxiliary, until
// the node has left its cluster and what is to be written there is.
type remotes struct {
	life     context.Context
	stop     context.CancelFunc
	runs     sync.WaitGroup
	servers  map[string]*remoteServer        // by auxiliary; not changed after Open
	ownTiers map[string]func() *backing.Tier // likewise; see memoryEngine.ownBacking

	mu    sync.Mutex // guards what follows
	ended bool
}

type remoteServer struct {
	*remote.Server
	c     *ccf.Remote
	start func() // connects, unless it has been called before
}

// start gives each task a goroutine until stop, unless the node has ended.
func (rs *remotes) start(tasks ...func(context.Context)) (stop context.CancelFunc) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	life, stop := context.WithCancel(rs.life)
	for _, task := range tasks {
		if !rs.ended {
			rs.runs.Go(func() { task(life) })
		}
	}
	return stop
}

// A regionTier is one remote tier of one region.
type regionTier struct {
	*remote.Tier
	name string
	s    *remoteServer
}

// openRemotes reads what the ccf's remote tiers need, and begins to connect.
func (n *Node) openRemotes() error {
	n.remotes.servers, n.remotes.ownTiers = map[string]*remoteServer{}, map[string]func() *backing.Tier{}
	for _, a := range n.ccf.Auxiliaries {
		if a.Remote == nil || len(a.Remote.Servers) == 0 {
			continue
		}
		c, cert, err := remoteConfig(a.Remote)
		if err != nil {
			return fmt.Errorf("%s: auxiliary %s: %w", a.Where, a.Name, err)
		}
		c.Log, c.Now = n.log.With("auxiliary", a.Name), n.wall
		s := &remoteServer{Server: remote.Open(c), c: a.Remote}
		s.start = sync.OnceFunc(func() {
			n.remotes.start(s.Run, func(ctx context.Context) { keepCertificate(ctx, cert, c.Log) })
		})
		n.remotes.servers[a.Name] = s
		if a.Remote.Backing { // the cluster's setting may take its place
			n.remotes.ownTiers[a.Name] = sync.OnceValue(func() *backing.Tier { return n.openOwnTier(a.Remote) })
		} else {
			s.start()
		}
	}
	return nil
}

func authorities(pem []byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	found := pool.AppendCertsFromPEM(pem)
	if !found {
		return nil, errors.New("no certificate (PEM) in it, so no server can be verified; name the CA's certificate")
	}
	return pool, nil
}

func keepCertificate(ctx context.Context, cert *secret.Certificate, log *slog.Logger) {
	if cert == nil {
		return
	}
	if err := cert.Run(ctx, log); err != nil && ctx.Err() == nil {
		log.Error("the certificate is not read again", "error", err)
	}
}

// remoteConfig is the part of a remote.Config that the ccf decides. Files that
// cannot be used are errors now and not at the first connection.
func remoteConfig(c *ccf.Remote) (rc remote.Config, cert *secret.Certificate, err error) {
	rc = remote.Config{Addrs: c.Servers, Master: c.MasterName, Username: c.UserName, Database: c.Database, Prefix: c.KeyPrefix, Timeout: c.GetTimeout, Heartbeat: c.HeartbeatInterval,
		Silent: c.LinkTimeout, GetOnly: c.GetOnly, MaxQueued: c.ZombieQueueMaxSize, MaxQueuedBytes: c.MaxQueuedBytes, MaxValue: int(min(c.MaxValueBytes, cache.MaxValue))}
	for path, to := range map[string]*func() (string, error){c.PasswordFile: &rc.Password, c.SentinelPasswordFile: &rc.SentinelPassword} {
		if path == "" {
			continue
		}
		*to = func() (string, error) { return secret.ReadPassword(path) }
		if _, err := (*to)(); err != nil {
			return rc, nil, err
		}
	}
	if !c.UseTLS {
		return rc, nil, nil
	}
	rc.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	if c.CAFile != "" {
		pem, err := os.ReadFile(c.CAFile)
		if err != nil {
			return rc, nil, err
		}
		rc.TLS.RootCAs, err = authorities(pem)
		if err != nil {
			return rc, nil, fmt.Errorf("%s: %w", c.CAFile, err)
		}
	} else if system, err := x509.SystemCertPool(); err != nil || system.Equal(x509.NewCertPool()) {
		rc.TLS.RootCAs, err = publicRoots()
		if err != nil {
			return rc, nil, err
		}
	}
	if c.CertFile != "" {
		cert, err = secret.OpenCertificate(c.CertFile, c.KeyFile)
		if err != nil {
			return rc, nil, err
		}
		get := cert.Config().GetCertificate
		rc.TLS.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return get(nil) }
	}
	return rc, cert, nil
}

// publicRoots are the authorities that browsers believe, for systems that have none, such as an image
// with nothing but the program.
func publicRoots() (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	for root := range bundle.Roots() {
		cert, err := x509.ParseCertificate(root.Certificate)
		if err != nil {
			return nil, err
		}
		if root.Constraint == nil {
			pool.AddCert(cert)
		} else {
			pool.AddCertWithConstraint(cert, root.Constraint)
		}
	}
	return pool, nil
}

// openTier makes a remote tier of a region that is about to be made.
func (m *memoryEngine) openTier(name string, on *remoteServer, s *region.Settings, mode coherence.Mode) *regionTier {
	c := remote.TierConfig{Region: s.Name, ByStamp: mode.Replicated(), Retention: s.TierRetention(), Attr: m.attr, Hear: tierView{m}}
	on.start()
	return &regionTier{name: name, s: on, Tier: on.Tier(c)}
}

// hasTiers reports whether a key that memory lacks may be on a disk or a server.
func (m *memoryEngine) hasTiers() bool { return len(m.disks)+len(m.tiers) > 0 || m.Backing() != nil }

// runTiers connects the region with its remote tiers. It is not in the table yet.
func (m *memoryEngine) runTiers() error {
	rs := &m.n.remotes
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.ended {
		return cache.ErrClosed
	}
	if len(m.tiers) > 0 && len(m.disks) > 0 && !m.Mode().Replicated() {
		m.Gap() // no invalidations came since the earlier life that left it
	}
	for _, t := range m.tiers {
		t.Attach()
		rs.runs.Go(func() { t.Run(rs.life) })
	}
	return nil
}

// endRemotes is the end of the remote tiers: what waits is written, for as long
// as DrainTimeout says.
func (n *Node) endRemotes() {
	n.remotes.mu.Lock()
	n.remotes.ended = true
	n.remotes.mu.Unlock()
	var all sync.WaitGroup
	for _, m := range n.regions.memories() {
		for _, t := range m.tiers {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(n.remotes.life, max(t.s.c.DrainTimeout, time.Millisecond))
				defer cancel()
				if err := t.Flush(ctx); err != nil {
					n.log.Warn("queued writes did not reach the remote tier", "region", m.Name(), "auxiliary", t.name, "waiting", t.Status().Queued)
				}
			})
		}
	}
	all.Wait()
	n.remotes.stop()
	n.remotes.runs.Wait()
}

// written waits until what was written on this node is on the remote tiers that
// write through.
func (m *memoryEngine) written(ctx context.Context) error {
	var errs []error
	for _, t := range m.tiers {
		if t.s.c.WriteThrough {
			errs = append(errs, m.explainUnwritten(t, t.flushInTime(ctx)))
		}
	}
	return errors.Join(errs...)
}

func (t *regionTier) flushInTime(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, t.s.c.GetTimeout)
	defer cancel()
	return t.Flush(ctx)
}

func (m *memoryEngine) explainUnwritten(t *regionTier, err error) error {
	if err != nil {
		return fmt.Errorf("region %s: %w: the remote tier %s has not got it: %w", m.Name(), cache.ErrNotReplicated, t.name, err)
	}
	return nil
}

// through reports whether writes wait for a remote cache.
func (m *memoryEngine) through() bool {
	return slices.ContainsFunc(m.tiers, func(t *regionTier) bool { return t.s.c.WriteThrough })
}

// askTiers asks the remote tiers alone, and keeps nothing: memory may not be
// looked at now.
func (m *memoryEngine) askTiers(ctx context.Context, key string) (e cache.Element, ok bool, err error) {
	for i := range m.tiers {
		e, ok, ferr := m.tiers[i].Fetch(ctx, m.Name(), key)
		if ok {
			m.NoteAuxHit()
			return e, true, nil
		}
		if ferr != nil {
			err = errors.Join(err, region.TierError{Err: ferr})
		}
	}
	return cache.Element{}, false, err
}

// offers reports whether what is loaded from the source goes to a remote tier.
// In a region whose values travel a load stays on its node.
func (m *memoryEngine) offers() bool {
	return len(m.tiers) > 0 && m.digest == nil && m.attr.Remote && m.useRemote
}

// loadStamp is that of a value that is about to be loaded: older than any
// removal from now on, on nodes whose clocks are behind by no more than clocks as well. Its writer is
// no node, so that no write of this one can have the same.
func (n *Node) loadStamp() cache.Stamp {
	s := n.clock.Next(n.now())
	s.Time -= cache.StampAt(clocks.Milliseconds(), 0).Time
	s.Node &^= 1 // nodes are odd
	return s
}

// offer hands the remote tiers what was loaded, with the stamp from before.
func (m *memoryEngine) offer(e cache.Element) {
	for _, t := range m.tiers {
		t.Note(cache.Change{Op: cache.Put, Region: m.Name(), Element: e})
	}
}

func (m *memoryEngine) remoteStatus() (out []cache.RemoteStatus) {
	for _, t := range m.tiers {
		out = append(out, t.status())
	}
	if b := m.backing.Load(); b != nil {
		st := b.Status()
		st.Name, st.Stage = b.name, string(b.stage)
		out = append(out, st)
	}
	return out
}

func (t *regionTier) status() cache.RemoteStatus {
	st := t.Status()
	st.Name, st.Through = t.name, t.s.c.WriteThrough
	return st
}

// tierView is a region as its remote tiers see it: its memory, and what is on its disks alone, as
// that is served, too, before any tier is asked.
type tierView struct{ m *memoryEngine }

func (h tierView) Look(key string) (cache.Element, bool) {
	e, _ := h.m.Lookup(key)
	if !e.Stamp.IsZero() {
		return e, true
	}
	for _, d := range h.m.disks {
		if e, state := d.Look(key); state == cache.KnownLive {
			return e, true
		}
	}
	return e, false
}

func (h tierView) Drop(key string) {
	now := h.m.n.now()
	h.apply(cache.Command{Op: cache.Remove, Origin: cache.FromRemote, Key: key, Stamp: h.m.n.clock.Next(now)})
}

func (h tierView) Merge(e cache.Element) {
	h.apply(cache.Command{Op: cache.Merge, Origin: cache.FromRemote, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed, State: e.State})
}

func (h tierView) Replace(old, e cache.Element) bool {
	generation := h.m.Generation(e.Key) // the condition if the element is on disk, or was emptied
	if now, _ := h.Look(e.Key); now.Stamp != old.Stamp {
		return false
	}
	reply, err := h.m.Apply(h.m.n.now(), cache.Command{Op: cache.Merge, Origin: cache.FromRemote, Key: e.Key, Value: e.Value,
		Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed, State: e.State, Seen: &old.Stamp, SeenGeneration: generation})
	return err != nil || !reply.Conflict // a repetition would fail, too
}

func (h tierView) apply(c cache.Command) {
	if _, err := h.m.Apply(h.m.n.now(), c); err != nil {
		h.m.n.log.Debug("a change from the remote tier cannot be applied", "region", h.m.Name(), "error", err)
	}
}

func (h tierView) Gap() { h.m.Gap() }

func (h tierView) Keys(yield func(key string) bool) {
	more := true
	h.m.Each(func(e cache.Element) bool {
		more = e.State != cache.Live || yield(e.Key)
		return more
	})
	for _, d := range h.m.disks {
		if more {
			d.Each([]string{""}, func(e *cache.Element) bool {
				more = yield(e.Key)
				return more
			})
		}
	}
}

func (h tierView) Stamp() cache.Stamp { return h.m.n.clock.Next(h.m.n.now()) }

// ProbeRemote connects with a remote tier as a node would and returns the masters whose
// invalidations arrive, or why not. See package lateral.
func ProbeRemote(ctx context.Context, c *ccf.Remote) (masters []string, err error) {
	rc, _, err := remoteConfig(c)
	if err != nil {
		return nil, err
	}
	rc.Log = slog.New(slog.DiscardHandler)
	if c.Backing {
		return probeTier(ctx, rc)
	}
	return remote.Probe(ctx, rc)
}
