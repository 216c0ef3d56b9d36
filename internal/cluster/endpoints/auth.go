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

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/cluster/rotation"
	"lateral/internal/cluster/secret"
	"lateral/internal/storage/vfs"
)

// An authenticator decides which nodes may join through an endpoint. It uses the cluster secret,
// the operator's own certificates, both, or neither. With both, the secret seals announcements and
// the certificates authenticate links.
type authenticator struct {
	e *Endpoint
	// the cluster secrets, which encrypt announcements; nil if there are none
	Ring      *secret.Ring
	Record    rotation.Record // the state of secret rotation that was loaded at startup
	Guard     linkGuard       // nil if links are not authenticated
	strangers secret.Strangers
	logLimit  *rate.Limiter // limits log lines that unauthenticated hosts can cause
}

// A linkGuard authenticates links with TLS. It is a *secret.Ring or a *secret.PKI.
type linkGuard interface {
	Client(ctx context.Context, raw net.Conn) (net.Conn, error)
	Server(ctx context.Context, raw net.Conn) (net.Conn, error)
	Run(ctx context.Context, log *slog.Logger) error
}

// OpenAuthenticator loads the secrets and certificates that the endpoint's configuration specifies.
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
		e.Process.TLS.Add(p)
	}
	return s, s.applyRotation()
}

// Run reloads the secret and certificate files when they change, until ctx is canceled.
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

// LogStart logs at startup how the endpoint is secured.
func (s *authenticator) LogStart() {
	st := s.status()
	log := s.e.Process.Log.With("endpoint", s.e.Name)
	switch {
	// Log a fixed text, because st.Open describes the linked peers and there are none yet.
	case st.Optional:
		log.Warn("AllowUnauthenticatedPeers=true: anyone can still join without the cluster secret; remove the setting when all hosts run with the secret",
			"at", s.e.Config.Where["AllowUnauthenticatedPeers"].String(), "fingerprints", st.Secrets)
	case st.Open != "":
		log.Warn(st.Open)
	case st.CertFile != "" && len(st.Secrets) == 0 && s.e.Config.UdpDiscoveryEnabled:
		log.Warn("links are authenticated by certificates (TLS 1.3), but announcements are plain: they show names, and any host on the segment can forge them; set ClusterSecretFile as well", "cert", st.CertFile)
	case st.CertFile != "":
		log.Info("links are authenticated by certificates (TLS 1.3)", "cert", st.CertFile, "announcements_sealed_with", st.Secrets)
	case len(st.Secrets) > 0:
		log.Info("links are authenticated (TLS 1.3) and announcements sealed with the cluster secret", "fingerprints", st.Secrets)
	case s.e.Config.Confined() && !s.e.Config.Standalone && !s.e.Config.ListenOnly:
		log.Info("no cluster secret, so only the nodes of this machine can link")
	}
	if st.Java != "" {
		log.Warn(st.Java)
	}
}

// status reports how the endpoint is secured, and which hosts it has rejected.
func (s *authenticator) status() (st cache.Security) {
	c := s.e.Config
	if s.Ring != nil {
		st.Secrets = s.Ring.Fingerprints()
	}
	st.CertFile = c.CertFile
	if p, ok := s.Guard.(*secret.PKI); ok {
		own, now := p.Status().Certificates[0], s.e.Process.Wall()
		st.Ends, st.Expired = own.Warning(now), !own.IsValid(now)
	}
	st.Strangers, st.Outsiders = s.strangers.List(time.Now()), s.e.recentOutsiders()
	switch a, ok := s.listens(); {
	// a listen-only endpoint gives no access to the cluster's data, so it needs no warning
	case c.ListenOnly:
	case s.Guard == nil && !c.Confined() && ok && !a.IP.IsLoopback():
		st.Open = fmt.Sprintf("no cluster secret: anyone who reaches TCP %s can join, and read, change and remove all keys; "+
			"traffic is not encrypted. Create a secret with lateral keygen, and %s", a, addingAdvice)
	case c.AllowUnauthenticatedJCS:
		st.Java = "Java nodes are accepted without authentication or encryption (AllowUnauthenticatedJCS), from " + s.javaFrom()
	}
	if s.Optional() && !c.ListenOnly {
		st.Optional, st.Open, st.Plain = true, s.optionalText(), s.e.Mesh.MemberList().PlainLinks()
	}
	return st
}

func (s *authenticator) listens() (*net.TCPAddr, bool) {
	if s.e.Listener == nil {
		return nil, false
	}
	a, ok := s.e.Listener.Addr().(*net.TCPAddr)
	return a, ok
}

// Refuse records and logs that a node or client failed authentication.
func (s *authenticator) Refuse(addr netip.Addr, why error) {
	if errors.Is(why, secret.ErrTheyRefuse) {
		s.mention(addr, why)
		return
	}
	s.log(addr, why, s.strangers.Refuse(addr, why.Error(), time.Now()))
}

// RefuseLink records that an incoming connection to the mesh port was rejected. Unless the cause
// was overload, the sender also counts as a rejected member: only a node that lists this node as a
// peer, or has found it by name, has a reason to connect.
func (s *authenticator) RefuseLink(addr netip.Addr, why error) {
	s.Refuse(addr, why)
	s.e.Owner.RefusedDial(addr, why)
	if !mesh.Overloaded(why) {
		s.e.Reject(addr, why)
	}
}

// ForgetLinked removes the addresses of a newly linked peer from the list of rejected hosts.
func (s *authenticator) ForgetLinked(l *mesh.Link) {
	for _, text := range append(l.Addrs(), l.RemoteAddr().String()) {
		addr, err := netip.ParseAddrPort(text)
		if err == nil {
			s.strangers.Forget(addr.Addr())
		}
	}
}

// Optional reports whether the endpoint authenticates its links where it can, but also accepts
// unauthenticated nodes.
func (s *authenticator) Optional() bool {
	return s.Guard != nil && s.e.Config.AllowUnauthenticatedPeers
}

// mayGoPlain reports whether a dial that failed with err should be retried without TLS. That
// requires a peer that did not answer with TLS at all. A peer with a different secret does answer
// with TLS, and so is never dialed in plain text.
func (s *authenticator) mayGoPlain(err error) bool {
	return s.Optional() && errors.As(err, new(tls.RecordHeaderError))
}

// optionalText tells the operator what remains to be done while a secret is being added to the
// cluster.
func (s *authenticator) optionalText() string {
	text := fmt.Sprintf("%s: AllowUnauthenticatedPeers=true: anyone can still join without the cluster secret; ", s.e.Config.Where["AllowUnauthenticatedPeers"])
	if plain := s.e.Mesh.MemberList().PlainLinks(); len(plain) > 0 {
		return text + "these peers do not use it yet: " + strings.Join(plain, ", ")
	}
	return text + "all linked peers use it, so remove the setting and restart, host by host"
}

// remindEvery is how often the log repeats that the secret is optional.
const remindEvery = 10 * time.Minute

func (s *authenticator) remind(ctx context.Context, log *slog.Logger) {
	sleep.Every(ctx, remindEvery, func() { log.Warn(s.optionalText()) })
}

// mention records and logs an authentication failure that this node found by dialing, or that the
// other side reported. If a reason was recorded for addr recently, that reason is usually kept,
// because an incoming attempt reveals more; see secret.Strangers.Mention.
func (s *authenticator) mention(addr netip.Addr, why error) {
	s.log(addr, why, s.strangers.Mention(addr, why.Error(), errors.Is(why, secret.ErrTheyRefuse), time.Now()))
}

func (s *authenticator) log(addr netip.Addr, why error, fresh bool) {
	if fresh && s.logLimit.Allow() {
		s.e.Process.Log.Warn(cache.Stranger{Addr: addr.Unmap().String(), Why: why.Error()}.String(), "endpoint", s.e.Name)
	}
}

// client runs the TLS handshake on a connection that this node has dialed. raw and err are the
// results of the dial, and are returned unchanged if the dial failed.
func (s *authenticator) client(ctx context.Context, raw net.Conn, err error) (net.Conn, error) {
	if err != nil {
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

// SecretFile returns the path of the file in which an endpoint stores a rotated secret. The file is
// outside the data directory, because a host that moves its data to a backup directory must still
// be able to link with its cluster.
func SecretFile(stateDir, service, endpoint string) string {
	return filepath.Join(stateDir, nodeenv.FileName(service)+"."+nodeenv.FileName(endpoint)+".secret")
}

// ReadRotation reads the stored state of secret rotation from path. It returns the zero Record if
// the file does not exist.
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

// SecretFile returns the path of this endpoint's rotated secret, or "" if there is no directory for it.
func (e *Endpoint) SecretFile() string {
	if e.SecretDir == "" {
		return ""
	}
	return SecretFile(e.SecretDir, e.Process.Service, e.Name)
}

// applyRotation loads the stored rotation, and makes its secrets override the configured secrets.
func (s *authenticator) applyRotation() (err error) {
	if path := s.e.SecretFile(); s.Ring != nil && path != "" {
		s.Record, err = ReadRotation(s.e.Process.FS, path)
		s.Ring.Override(s.Record.Resolve)
	}
	return err
}

// Rotates reports whether the endpoint takes part in secret rotation. It does not while links may
// be unencrypted, since the new secret would be sent over them.
func (e *Endpoint) Rotates() bool {
	return e.Auth.Ring != nil && !e.Auth.Optional() && !e.Config.ListenOnly && !e.Config.Standalone
}
