// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"lateral/internal/cluster/secret"
)

// readSecurity reads and validates the keys that control which nodes may join an endpoint.
func (r *reader) readSecurity(b *block, l *Lateral) {
	const s = scopeLateral
	// CertFile, KeyFile and CAFile must be set together or not at all.
	var have, lack []string
	for _, f := range [...]struct {
		name string
		to   *string
	}{{"ClusterSecretFile", &l.ClusterSecretFile}, {"CertFile", &l.CertFile}, {"KeyFile", &l.KeyFile}, {"CAFile", &l.CAFile}} {
		*f.to = r.path(b, s, f.name)
		switch {
		case f.name == "ClusterSecretFile":
		case *f.to == "":
			lack = append(lack, f.name)
		default:
			have = append(have, f.name)
		}
	}
	if len(have) > 0 && len(lack) > 0 {
		r.reportKey(b, Error, have[0], strings.Join(have, " and ")+" without "+strings.Join(lack, " and "), "certificate authentication needs all three",
			"add the missing keys, or rely on ClusterSecretFile alone")
	}
	r.readSecret(b, l)
	l.AllowUnauthenticatedPeers = b.bool(s, "AllowUnauthenticatedPeers")
	if l.AllowUnauthenticatedPeers {
		r.reportKey(b, Note, "AllowUnauthenticatedPeers", "AllowUnauthenticatedPeers=true", "anyone can join without a secret",
			"remove the line when all nodes run with the secret")
	}
	// Java nodes cannot authenticate, so admitting them takes separate keys.
	l.AllowUnauthenticatedJCS = b.bool(s, "AllowUnauthenticatedJCS")
	for _, text := range b.list(s, "AllowJCSFrom") {
		p, err := netip.ParsePrefix(text)
		if a, aerr := netip.ParseAddr(text); aerr == nil {
			p, err = a.Prefix(a.BitLen())
		}
		if err != nil {
			r.reportKey(b, Error, "AllowJCSFrom", fmt.Sprintf("%s is neither an address nor a network", quote(text)), "host names can be spoofed",
				"write addresses such as 127.0.0.1, or networks such as 10.0.0.0/24")
			continue
		}
		l.AllowJCSFrom = append(l.AllowJCSFrom, p.Masked())
	}
	if len(l.AllowJCSFrom) > 0 && !l.AllowUnauthenticatedJCS {
		r.reportKey(b, Warning, "AllowJCSFrom", "AllowJCSFrom without AllowUnauthenticatedJCS=true", "the list does not admit Java nodes by itself",
			"add "+b.prefix+".AllowUnauthenticatedJCS=true, or remove the line")
	}
}

// Secured reports whether links are authenticated, by a secret or certificates.
func (l *Lateral) Secured() bool {
	return l.ClusterSecretFile != "" || l.ClusterSecret != "" || l.CertFile != ""
}

// NamesSecret reports whether the files or flags themselves name a secret or certificates, as they do
// after lateral invite and lateral join.
func (l *Lateral) NamesSecret() bool { return l.Secured() && !l.SecretFound }

// Confined reports whether the endpoint links only with the Lateral nodes of its own machine. That is so
// if it has no secret, and nobody has chosen to do without one.
func (l *Lateral) Confined() bool { return !l.Secured() && !l.AllowUnauthenticatedPeers }

// AdmitsJava reports whether the endpoint may link with the Java node at an address. isOwn says whether
// the address is this machine's.
func (l *Lateral) AdmitsJava(a netip.Addr, isOwn func(ip string) bool) bool {
	a = a.Unmap().WithZone("")
	if l.AllowUnauthenticatedJCS {
		return len(l.AllowJCSFrom) == 0 || slices.ContainsFunc(l.AllowJCSFrom, func(p netip.Prefix) bool { return p.Contains(a) })
	}
	return !l.Secured() && (!l.ConfinesJava() || isOwn(a.String()))
}

// ConfinesJava reports whether the endpoint links only with the Java nodes of its own machine, because
// nobody has chosen to admit others. ListenOnly is such a choice.
func (l *Lateral) ConfinesJava() bool {
	return l.Confined() && !l.AllowUnauthenticatedJCS && !l.ListenOnly
}

// readSecret reads and validates a ClusterSecret, which is given inline rather than in a separate
// file. Its findings never quote the secret.
func (r *reader) readSecret(b *block, l *Lateral) {
	if !b.written(scopeLateral, "ClusterSecret") {
		return
	}
	l.ClusterSecret = b.text(scopeLateral, "ClusterSecret")
	if _, err := secret.Parse([]byte(l.ClusterSecret)); err != nil {
		r.reportKey(b, Error, "ClusterSecret", strings.TrimPrefix(err.Error(), "line 1: "), "the node does not start without a usable secret",
			"use the secret that lateral keygen wrote; to read it from a file, set ClusterSecretFile")
	}
	if l.ClusterSecretFile != "" {
		r.reportKey(b, Error, "ClusterSecret", "a secret in addition to ClusterSecretFile at "+l.Where["ClusterSecretFile"].String(),
			"it is unclear which secret the cluster uses", "remove one of the two")
	}
}
