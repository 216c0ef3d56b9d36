// SPDX-License-Identifier: Apache-2.0

package clientpath

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"lateral/internal/base/tlsfiles"
	"lateral/internal/cluster/tlsport"
	"lateral/internal/redis/topology"
	"lateral/internal/transfer/respclient"
)

const (
	// probeTimeout limits the connection, and then the reply. It allows for one lost SYN.
	probeTimeout = 2 * time.Second
	maxReply     = 512
)

var (
	errNoConnection = errors.New("no connection")
	errOtherServer  = errors.New("another host or program answers there")
	errNotValid     = errors.New("its tls-cert-file is valid only")
	// errInconclusive means that this host or the other is too busy to tell.
	errInconclusive = errors.New("inconclusive")
)

// probe connects to a port and asks who answers. It sends no password, because the address may lead to
// a stranger.
func (c Config) probe(ctx context.Context, t target) error {
	dialCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := c.Dial(dialCtx, t.address)
	if err != nil {
		return dialFailure(err)
	}
	raw := conn
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	conn.SetDeadline(time.Now().Add(probeTimeout))

	askedForCertificate := false
	if t.tls {
		// This host does not know which authorities and names the clients trust.
		verify := func(state tls.ConnectionState) error {
			return cmp.Or(checkValidity(state), c.checkName(state, t.address))
		}
		conn = tls.Client(raw, &tls.Config{ServerName: tlsport.ProbeName, InsecureSkipVerify: true, VerifyConnection: verify,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				askedForCertificate = true
				return c.ownCertificate(), nil
			}})
	}
	reply, err := askIdentity(conn, t.kind)
	switch {
	case ctx.Err() != nil, strings.HasPrefix(reply, "ERR max number of clients"):
		return errInconclusive
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errors.New("a new connection gets no reply; the host may be out of file descriptors, or overloaded")
	case err != nil && askedForCertificate:
		return nil // the port works, and admits only the certificates of real clients
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return errors.New("the connection is closed without a reply")
	case err != nil:
		return err
	case !strings.Contains(reply, topology.IDOf(t.host)):
		return errOtherServer
	}
	return nil
}

// askIdentity returns the text of the reply that should contain the host's ID.
func askIdentity(conn net.Conn, kind string) (string, error) {
	request := "*2\r\n$13\r\nLATERAL.CHECK\r\n$2\r\nID\r\n"
	if kind == sentinelKind {
		request = "*2\r\n$8\r\nSENTINEL\r\n$4\r\nMYID\r\n"
	}
	if _, err := io.WriteString(conn, request); err != nil {
		return "", err
	}
	in := respclient.NewReader(io.LimitReader(conn, maxReply))
	if _, err := in.Peek(1); err != nil {
		return "", err
	}
	reply, err := in.Reply()
	if errors.Is(err, respclient.ErrProtocol) || errors.Is(err, io.EOF) {
		return "", nil // a program that speaks another protocol
	}
	return reply.Text, err
}

func dialFailure(err error) error {
	_, isDNS := errors.AsType[*net.DNSError](err)
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return errInconclusive
	case isDNS:
		return fmt.Errorf("%w, because the name does not resolve", errNoConnection)
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("%w, because nothing listens there or a firewall rejects it", errNoConnection)
	}
	return fmt.Errorf("%w, because a firewall drops it or the address is wrong", errNoConnection)
}

// checkValidity refuses a certificate that every client refuses, whichever authority it trusts.
func checkValidity(state tls.ConnectionState) error {
	leaf, now := state.PeerCertificates[0], time.Now()
	if now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
		return fmt.Errorf("%w from %s to %s UTC", errNotValid, leaf.NotBefore.UTC().Format(time.DateTime), leaf.NotAfter.UTC().Format(time.DateTime))
	}
	return nil
}

// checkName refuses a certificate that lacks the announced name, but only if this host's certificate has
// this host's name. Clients that check names would then work here, and be locked out after a failover.
func (c Config) checkName(state tls.ConnectionState, address string) error {
	name, _, _ := net.SplitHostPort(address)
	if c.TLS != nil && c.TLS.Status().CoversName && !tlsfiles.CoversName(state.PeerCertificates[0], name) {
		return fmt.Errorf("its tls-cert-file is not valid for %s; add that name to the certificate", name)
	}
	return nil
}

// ownCertificate returns the certificate of this host's TLS port, or an empty certificate.
func (c Config) ownCertificate() *tls.Certificate {
	if c.TLS != nil {
		return c.TLS.Files.Current().Certificate
	}
	return &tls.Certificate{}
}
