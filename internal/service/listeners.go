// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"

	"golang.org/x/sync/errgroup"

	"lateral/internal/console"
	"lateral/secret"
)

// listeners are those of an API, with its credentials and its certificate.
type listeners struct {
	auth *secret.Door        // nil: none
	cert *secret.Certificate // nil: none
	lns  []net.Listener
}

// openListeners reads the private files of an API, and refuses options that do
// not fit together or leave it open to other hosts. It does not listen yet.
func openListeners(flag string, addrs []string, all, reads, cert, key string) (l *listeners, err error) {
	l = &listeners{}
	word := "token"
	if flag == "--resp" {
		word = "password"
	}
	if len(addrs) == 0 && all+reads+cert+key != "" {
		return nil, &console.Problem{Saw: "files for " + flag + ", which is not set", Why: "they would protect nothing", Do: "say where to listen, with " + flag + " ADDR", Err: errListener}
	}
	if (cert == "") != (key == "") {
		return nil, &console.Problem{Saw: "one of " + flag + "-cert and " + flag + "-key", Why: "TLS needs both", Do: "name the other file, too", Err: errListener}
	}
	if all == "" && reads == "" {
		for _, addr := range addrs {
			if !localOnly(addr) {
				return nil, &console.Problem{Saw: flag + " " + addr + " without a " + word, Why: "other hosts can connect there and read and change everything; TLS alone does not authenticate clients",
					Do: "choose a loopback address or a socket, or a " + word + " with " + flag + "-" + word + "-file", Err: errListener}
			}
		}
	} else if l.auth, err = secret.OpenDoor(all, reads, nil); err != nil {
		return nil, fmt.Errorf("%s-%s-file: %w", flag, word, err)
	}
	if cert != "" {
		if l.cert, err = secret.OpenCertificate(cert, key); err != nil {
			return nil, fmt.Errorf("%s-cert: %w", flag, err)
		}
	}
	return l, nil
}

var errListener = errors.New("the listener cannot be opened with these settings")

// warnPlaintext warns if credentials cross a network without TLS.
func (l *listeners) warnPlaintext(log *slog.Logger, flag, addr string) {
	if l.cert == nil && !localOnly(addr) {
		log.Warn(flag + " " + addr + " has no TLS: its password or token, keys and values can be read in transit; name a certificate with " + flag + "-cert and " + flag + "-key")
	}
}

// watchFiles reads credentials and certificate again when their files change.
func (l *listeners) watchFiles(ctx context.Context, g *errgroup.Group, log *slog.Logger) {
	if l.auth != nil {
		g.Go(func() error { return l.auth.Run(ctx, log) })
	}
	if l.cert != nil {
		g.Go(func() error { return l.cert.Run(ctx, log) })
	}
}

func (l *listeners) close() {
	for _, ln := range l.lns {
		ln.Close()
	}
}

// localOnly reports whether only processes of this host can connect to an
// address.
func localOnly(addr string) bool {
	if strings.Contains(addr, "/") {
		return true
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return true // listening fails, with a better message
	}
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}
