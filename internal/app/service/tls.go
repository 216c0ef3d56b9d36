// SPDX-License-Identifier: Apache-2.0

package service

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/base/tlsfiles"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/secret"
	"lateral/internal/cluster/tlsport"
)

// openTLS loads the TLS files of an API. It returns nil if the API has no certificate.
func (l listenerOptions) openTLS(log *slog.Logger) (*tlsport.Port, error) {
	if l.cert == "" {
		return nil, nil
	}
	files := tlsfiles.Config{Use: cache.TLSForHTTP, Cert: l.cert, Key: l.key, CheckKey: secret.Me().CheckPrivate}
	options, origin := tlsport.Options{Protocols: []string{"http/1.1"}}, "--http-cert"
	if l.flag == "--resp" {
		t := l.redisTLS
		files.Use, files.CAFile, files.CADir, files.Verifies = cache.TLSForClients, t.CAFile, t.CADir, t.ClientAuth != tls.NoClientCert
		options = tlsport.Options{ClientAuth: t.ClientAuth, MinVersion: t.MinVersion, NoResumption: t.NoResumption}
		origin = "the files for tls-port"
	}
	set, err := tlsfiles.Open(files)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", origin, err)
	}
	return tlsport.New(set, options, log), nil
}

// tlsWarnings returns what is wrong with TLS files that do not keep the service from starting.
func tlsWarnings(port *tlsport.Port) (texts []string) {
	if port == nil {
		return nil
	}
	st := port.Status()
	texts = append(texts, st.LoadError, st.Defect)
	for _, c := range st.Certificates {
		texts = append(texts, c.Warning(time.Now()))
	}
	return slices.Compact(slices.DeleteFunc(texts, func(text string) bool { return text == "" }))
}

// TLSWarnings returns the problems of the listeners' certificates for which OpenCredentials does not fail,
// such as an expiry.
func (o *Options) TLSWarnings() (texts []string) {
	for _, l := range []listenerOptions{o.respListeners(), o.httpListeners()} {
		port, _ := l.openTLS(slog.New(slog.DiscardHandler))
		texts = append(texts, tlsWarnings(port)...)
	}
	return texts
}

// reportTLS adds the listeners' certificates to the node's status, and logs their problems.
func (v *service) reportTLS() {
	for _, port := range []*tlsport.Port{v.clients.tls, v.http.tls} {
		if port != nil {
			node.OfNode(v.node).TLSFiles().Add(port)
		}
		for _, text := range tlsWarnings(port) {
			v.log.Warn(text)
		}
	}
}

// servesBothKinds reports whether the host announces both a plain and a TLS data port. Its Sentinel port
// and its Cluster port then serve both kinds of client.
func (v *service) servesBothKinds() bool {
	announced := v.options.announcedAddresses()
	return slices.ContainsFunc(announced, v.clients.encrypts) && slices.ContainsFunc(announced, v.clients.isPlain)
}

// secureDiscovery adds TLS to the Sentinel port or the Cluster port of a host that has a TLS data port.
// The listeners for the data ports must be open.
func (v *service) secureDiscovery(ln net.Listener, freeSlots func() int) net.Listener {
	if !v.servesBothKinds() {
		return v.clients.tls.Listener(ln)
	}
	// Accept plain clients only on the IP addresses that have a plain data port.
	var plain []net.Addr
	for i, data := range v.clients.lns {
		if a := v.clients.addresses[i]; !a.isSocket() && !a.forCluster && v.clients.isPlain(a) {
			plain = append(plain, data.Addr())
		}
	}
	allowsPlain := func(local net.Addr) bool {
		ip := netconn.IP(local.String())
		return slices.ContainsFunc(plain, func(data net.Addr) bool {
			open := netconn.IP(data.String())
			return open == ip || (open.IsUnspecified() && (open.Is6() || ip.Is4()))
		})
	}
	return v.clients.tls.EitherListener(ln, tlsport.EitherConfig{AllowsPlain: allowsPlain, FreeSlots: freeSlots})
}
