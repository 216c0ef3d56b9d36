// SPDX-License-Identifier: Apache-2.0

package tlsport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/netconn"
)

// ProbeName is the server name that a host sends when it tries another host's port. Such a probe has no
// client's certificate, so its failure is expected, and the probing host reports any other failure itself.
const ProbeName = "probe.lateral.invalid"

// repeatInterval is how long the log omits further failures with the same address and reason, and how
// long a failure counts as recent.
const repeatInterval = time.Minute

// mayNotTrust ends each reason that suggests that the client has refused the host's certificate.
const mayNotTrust = "; it may not trust this host's certificate"

// Handshake runs the handshake of a connection, and records a failure. It may also be called after a
// handshake has failed, to record that failure. p may be nil.
func (p *Port) Handshake(ctx context.Context, conn *tls.Conn) error {
	err := conn.HandshakeContext(ctx)
	if p == nil || errors.Is(err, context.Canceled) {
		return err
	}
	state := conn.ConnectionState()
	if err == nil {
		p.Files.NoteClient(state.PeerCertificates)
		return nil
	}
	if refusal, ok := errors.AsType[*tls.CertificateVerificationError](err); ok && state.ServerName != ProbeName {
		p.Files.NoteClient(refusal.UnverifiedCertificates)
	}
	if reason := explain(err, state.Version != 0); reason != "" && state.ServerName != ProbeName {
		p.failures.record(conn, reason)
	}
	return err
}

// HandshakeFailed records the failure of a handshake that another server has run.
func (p *Port) HandshakeFailed(conn *tls.Conn) { p.Handshake(context.Background(), conn) }

// explain returns the reason for a failed handshake. It returns "" for what health checks do: they end
// the connection before the client's hello, or reset it. HAProxy's check-ssl resets it as soon as its own side
// of the handshake is complete. A client that refuses the certificate sends an alert or closes normally.
func explain(err error, sentHello bool) string {
	hungUp, wasReset := errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	timedOut := errors.Is(err, net.ErrClosed) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
	_, isPlain := errors.AsType[tls.RecordHeaderError](err)
	refusal, isRefused := errors.AsType[*tls.CertificateVerificationError](err)
	op, _ := errors.AsType[*net.OpError](err)
	switch {
	case wasReset, (hungUp || timedOut) && !sentHello:
		return ""
	// HAProxy's ssl-hello-chk sends a hello for SSL 3.0, which no Redis client uses.
	case strings.HasSuffix(err.Error(), "unsupported versions: []"):
		return ""
	case hungUp:
		return "the client closed the connection during the handshake" + mayNotTrust
	case timedOut:
		return "the client did not finish the handshake in time"
	case isPlain && !sentHello:
		return "the client does not use TLS"
	case isRefused:
		return explainRefusal(refusal)
	case op != nil && op.Op == "remote error":
		return fmt.Sprintf("the client aborted the handshake (%v)%s", op.Err, mayNotTrust)
	// A client that uses OpenSSL and TLS 1.3 sends its refusal unencrypted, which looks like a damaged record.
	case op != nil && strings.Contains(op.Err.Error(), "bad record MAC"):
		return "the client aborted the handshake" + mayNotTrust
	case op != nil:
		return op.Err.Error()
	}
	return strings.TrimPrefix(err.Error(), "tls: ")
}

func explainRefusal(refusal *tls.CertificateVerificationError) string {
	leaf := refusal.UnverifiedCertificates[0]
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](refusal.Err); ok && invalid.Reason == x509.Expired {
		return fmt.Sprintf("the client's certificate (%.64s) has expired or is not valid yet: %.64s is valid from %s to %s", leaf.Subject, invalid.Cert.Subject,
			invalid.Cert.NotBefore.UTC().Format(time.RFC3339), invalid.Cert.NotAfter.UTC().Format(time.RFC3339))
	}
	return fmt.Sprintf("the client's certificate (%.64s, issued by %.64s) is not accepted: %v", leaf.Subject, leaf.Issuer, refusal.Err)
}

// failures counts failed handshakes, and logs them at a limited rate.
type failures struct {
	log   *slog.Logger
	limit *rate.Limiter

	mu       sync.Mutex // guards the fields below
	count    uint64
	latest   string
	latestAt time.Time
	// refusedAt is the time of the latest failure whose reason ends with mayNotTrust.
	refusedAt time.Time
	// logged holds the recent log lines, so that one client that keeps retrying cannot use up the limit.
	// The limit also bounds its size.
	logged map[failureKind]time.Time
}

type failureKind struct {
	client netip.Addr
	reason string
}

func newFailures(log *slog.Logger) failures {
	return failures{log: log, limit: rate.NewLimiter(rate.Every(10*time.Second), 10), logged: map[failureKind]time.Time{}}
}

func (f *failures) record(conn net.Conn, reason string) {
	reason = fmt.Sprintf("%.400s", textfmt.Escape(reason)) // it may contain text from the client
	kind, now := failureKind{netconn.RemoteIP(conn), reason}, time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.count++
	f.latest, f.latestAt = kind.client.String()+": "+reason, now
	if strings.HasSuffix(reason, mayNotTrust) {
		f.refusedAt = now
	}
	maps.DeleteFunc(f.logged, func(_ failureKind, at time.Time) bool { return now.Sub(at) >= repeatInterval })
	if _, repeated := f.logged[kind]; !repeated && f.limit.Allow() {
		f.logged[kind] = now
		f.log.Warn("TLS handshake failed", "client", conn.RemoteAddr().String(), "addr", conn.LocalAddr().String(), "reason", reason, "failed_so_far", f.count)
	}
}

func (f *failures) describe(st *cache.TLSStatus) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.latestAt) < repeatInterval {
		st.RecentFailure = f.latest
	}
	st.FailedHandshakes, st.RecentlyRefused = f.count, time.Since(f.refusedAt) < repeatInterval
}
