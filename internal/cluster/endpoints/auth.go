// SPDX-License-Identifier: Apache-2.0

package endpoints

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/local"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/cluster/rotation"
	"lateral/internal/storage/vfs"
	"lateral/secret"
)

// A authenticator is how an endpoint tells members from others: by the cluster's
// secret, by certificates of the operator's own, by both (then the secret
// seals announcements, and certificates prove links), or not at all.
type authenticator struct {
	e         *Endpoint
	Ring      *secret.Ring    // nil: announcements are plain
	Record    rotation.Record // at the start
	Guard     linkGuard       // nil: links are plain
	strangers secret.Strangers
	logLimit  *rate.Limiter // of log lines that strangers can cause
}

// A linkGuard proves links: *secret.Ring or *secret.PKI.
type linkGuard interface {
	Client(ctx context.Context, raw net.Conn) (net.Conn, error)
	Server(ctx context.Context, raw net.Conn) (net.Conn, error)
	Run(ctx context.Context, log *slog.Logger) error
}

// OpenAuthenticator reads the files that the ccf names.
func (e *Endpoint) OpenAuthenticator() (*authenticator, error) {
	s := &authenticator{e: e, logLimit: rate.NewLimiter(rate.Every(10*time.Second), 10)}
	c, now := e.Config, e.Process.Wall
	if c.ClusterSecretFile != "" {
		r, err := secret.OpenRing(c.ClusterSecretFile, now)
		if err != nil {
			return nil, fmt.Errorf("%s: ClusterSecretFile: %w", c.Where["ClusterSecretFile"], err)
		}
		s.Ring, s.Guard = r, r
	}
	if c.ClusterSecret != "" {
		list, err := secret.Parse([]byte(c.ClusterSecret))
		if err != nil {
			return nil, fmt.Errorf("%s: ClusterSecret: %w", c.Where["ClusterSecret"], err)
		}
		s.Ring = secret.NewRing(now, list...)
		s.Guard = s.Ring
	}
	if c.CertFile != "" {
		p, err := secret.OpenPKI(c.CertFile, c.KeyFile, c.CAFile, now)
		if err != nil {
			return nil, fmt.Errorf("%s: CertFile: %w", c.Where["CertFile"], err)
		}
		s.Guard = p
	}
	return s, s.applyRotation()
}

// Run keeps to the files as they change, until ctx ends.
func (s *authenticator) Run(ctx context.Context) error {
	log := s.e.Process.Log.With("endpoint", s.e.Name)
	g, ctx := errgroup.WithContext(ctx)
	if s.Ring != nil && s.Guard != linkGuard(s.Ring) {
		g.Go(func() error { return s.Ring.Run(ctx, log) })
	}
	if s.Guard != nil {
		g.Go(func() error { return s.Guard.Run(ctx, log) })
	}
	if s.Optional() {
		g.Go(func() error { s.remind(ctx, log); return nil })
	}
	return g.Wait()
}

// LogStart logs at the start which nodes may join.
func (s *authenticator) LogStart() {
	st := s.status()
	log := s.e.Process.Log.With("endpoint", s.e.Name)
	switch {
	case st.Optional: // there are no links yet
		log.Warn("AllowUnauthenticatedPeers=true: anyone can still join without the cluster secret; remove the line when all hosts run with the secret",
			"at", s.e.Config.Where["AllowUnauthenticatedPeers"].String(), "fingerprints", st.Secrets)
	case st.Open != "":
		log.Warn(st.Open)
	case st.CertFile != "" && len(st.Secrets) == 0 && s.e.Config.UdpDiscoveryEnabled:
		log.Warn("links are authenticated by certificates (TLS 1.3), but announcements are plain: they show names, and any host on the segment can forge them; set ClusterSecretFile as well", "cert", st.CertFile)
	case st.CertFile != "":
		log.Info("links are authenticated by certificates (TLS 1.3)", "cert", st.CertFile, "announcements_sealed_with", st.Secrets)
	case len(st.Secrets) > 0:
		log.Info("links are authenticated (TLS 1.3) and announcements sealed with the cluster secret", "fingerprints", st.Secrets)
	}
	if st.Java != "" {
		log.Warn(st.Java)
	}
}

// status tells which nodes may join, and which were refused.
func (s *authenticator) status() (st cache.Security) {
	c := s.e.Config
	if s.Ring != nil {
		st.Secrets = s.Ring.Fingerprints()
	}
	st.CertFile = c.CertFile
	if p, ok := s.Guard.(*secret.PKI); ok {
		ends, now := p.Ends(), s.e.Process.Wall()
		st.Ends, st.Expired = expiryWarning(c.CertFile, ends, now), !ends.After(now)
	}
	st.Strangers = s.strangers.List(time.Now())
	switch a, ok := s.listens(); {
	case c.ListenOnly: // nothing of the cluster can be read or changed through it
	case s.Guard == nil && ok && !a.IP.IsLoopback():
		st.Open = fmt.Sprintf("no cluster secret: anyone who reaches TCP %s can join, and read, change and remove all keys; "+
			"traffic is not encrypted. Create a secret, copy its file to all hosts and set ClusterSecretFile; %s", a, addingAdvice)
	case s.Guard != nil && c.AllowUnauthenticatedJCS:
		st.Java = "Java nodes are accepted without authentication or encryption (AllowUnauthenticatedJCS), from " + s.javaFrom()
	}
	if s.Optional() && !c.ListenOnly {
		st.Optional, st.Open = true, s.optionalText()
	}
	return st
}

// certWarnPeriod is how long before its end a certificate is spoken of.
const certWarnPeriod = 7 * 24 * time.Hour

// expiryWarning says that a certificate has ended, or will soon.
func expiryWarning(file string, ends, now time.Time) string {
	switch left := ends.Sub(now); {
	case left <= 0:
		return fmt.Sprintf("the certificate %s has expired, at %s: links that are up go on, no new ones are made; put a new one in its place, it is read again by itself", file, ends.UTC().Format(time.RFC3339))
	case left < certWarnPeriod:
		return fmt.Sprintf("the certificate %s is good until %s only: put a new one in its place, it is read again by itself", file, ends.UTC().Format(time.RFC3339))
	}
	return ""
}

func (s *authenticator) listens() (*net.TCPAddr, bool) {
	if s.e.Listener == nil {
		return nil, false
	}
	a, ok := s.e.Listener.Addr().(*net.TCPAddr)
	return a, ok
}

// Refuse notes and logs that a node or client was refused.
func (s *authenticator) Refuse(addr netip.Addr, why error) {
	if errors.Is(why, secret.ErrTheyRefuse) {
		s.mention(addr, why)
		return
	}
	s.log(addr, why, s.strangers.Refuse(addr, why.Error(), time.Now()))
}

// RefuseLink is refuse for a connection to the mesh's port. Only a node that lists this one as
// its peer, or has found it by name, has a reason to open one.
func (s *authenticator) RefuseLink(addr netip.Addr, why error) {
	s.Refuse(addr, why)
	s.e.Owner.RefusedDial(addr, why)
	if !mesh.Overloaded(why) {
		s.e.Reject(addr, why)
	}
}

// ForgetLinked removes the addresses of a linked peer from the list of refused ones.
func (s *authenticator) ForgetLinked(l *mesh.Link) {
	for _, text := range append(l.Addrs(), l.RemoteAddr().String()) {
		addr, err := netip.ParseAddrPort(text)
		if err == nil {
			s.strangers.Forget(addr.Addr())
		}
	}
}

// Optional reports whether the endpoint authenticates, but also links with nodes that do not.
func (s *authenticator) Optional() bool {
	return s.Guard != nil && s.e.Config.AllowUnauthenticatedPeers
}

// mayGoPlain reports whether a dial that failed with err is to be repeated without TLS. A peer
// with another secret answers with TLS, and so is never dialled that way.
func (s *authenticator) mayGoPlain(err error) bool {
	return s.Optional() && errors.As(err, new(tls.RecordHeaderError))
}

// optionalText says what is left to do while a secret is being added.
func (s *authenticator) optionalText() string {
	text := fmt.Sprintf("%s: AllowUnauthenticatedPeers=true: anyone can still join without the cluster secret; ", s.e.Config.Where["AllowUnauthenticatedPeers"])
	if plain := s.e.Mesh.MemberList().PlainLinks(); len(plain) > 0 {
		return text + "these peers do not use it yet: " + strings.Join(plain, ", ")
	}
	return text + "all linked peers use it, so remove the line and restart, host by host"
}

// remindEvery is how often the log repeats that the secret is optional.
const remindEvery = 10 * time.Minute

func (s *authenticator) remind(ctx context.Context, log *slog.Logger) {
	sleep.Every(ctx, remindEvery, func() { log.Warn(s.optionalText()) })
}

// mention is refuse for what is found out by dialling, and for what the other
// side has said: what it did here tells more.
func (s *authenticator) mention(addr netip.Addr, why error) {
	s.log(addr, why, s.strangers.Mention(addr, why.Error(), errors.Is(why, secret.ErrTheyRefuse), time.Now()))
}

func (s *authenticator) log(addr netip.Addr, why error, fresh bool) {
	if fresh && s.logLimit.Allow() {
		s.e.Process.Log.Warn(cache.Stranger{Addr: addr.Unmap().String(), Why: why.Error()}.String(), "endpoint", s.e.Name)
	}
}

// client proves this node on a connection that it dialled.
func (s *authenticator) client(ctx context.Context, raw net.Conn, err error) (net.Conn, error) {
	if err != nil || s.Guard == nil {
		return raw, err
	}
	safe, err := s.Guard.Client(ctx, rawsock.UnderTLS(raw))
	if err != nil {
		if a, perr := netip.ParseAddrPort(raw.RemoteAddr().String()); perr == nil && !netconn.Interrupted(err) && !s.mayGoPlain(err) {
			s.mention(a.Addr(), err)
			s.e.Reject(a.Addr(), err)
			s.e.Owner.RefusedAt(a.String())
		}
		raw.Close()
		return nil, err
	}
	return safe, nil
}

func (s *authenticator) javaFrom() string {
	if len(s.e.Config.AllowJCSFrom) == 0 {
		return "anywhere: any host that reaches this node can act as one; limit it with AllowJCSFrom"
	}
	return fmt.Sprint(s.e.Config.AllowJCSFrom)
}

// SecretFile returns the file in which an endpoint keeps a rotated secret. It stands beside the data directory,
// because a host that sets its data aside must still link with its cluster.
func SecretFile(stateDir, service, endpoint string) string {
	return filepath.Join(stateDir, local.FileName(service)+"."+local.FileName(endpoint)+".secret")
}

// ReadRotation returns the zero Record if there is no such file.
func ReadRotation(fsys vfs.FS, path string) (record rotation.Record, err error) {
	text, err := vfs.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return record, nil
	}
	if err == nil {
		record, err = rotation.DecodeRecord(text)
	}
	if err != nil {
		return record, fmt.Errorf("%s: %w; without this file the host needs a new invitation", path, err)
	}
	return record, nil
}

// SecretFile is "" without a state directory.
func (e *Endpoint) SecretFile() string {
	if e.Process.StateDir == "" {
		return ""
	}
	return SecretFile(e.Process.StateDir, e.Process.Service, e.Name)
}

// applyRotation puts a rotated secret in the place of the configured one.
func (s *authenticator) applyRotation() (err error) {
	if path := s.e.SecretFile(); s.Ring != nil && path != "" {
		s.Record, err = ReadRotation(s.e.Process.FS, path)
		s.Ring.Override(s.Record.Resolve)
	}
	return err
}

// Rotates is false while a link may be plain, since the secret would cross it.
func (e *Endpoint) Rotates() bool {
	return e.Auth.Ring != nil && !e.Auth.Optional() && !e.Config.ListenOnly && !e.Config.Standalone
}
