// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/doctor"
)

// security returns the check of the services' secrets and certificates.
func security(running []cache.Status, list []preflight.Service) doctor.Check {
	services := preflight.Configs(list)
	return doctor.Check{Name: "security", Run: func(context.Context) (out []doctor.Finding) {
		proven := 0
		for _, v := range list {
			out = append(out, startFindings(v.Secrets)...)
			// A listener's certificate that merely expires says nothing about the endpoints.
			if slices.ContainsFunc(v.Secrets, func(f ccf.Finding) bool { return f.Code != preflight.CodeCertificate }) {
				continue
			}
			for _, a := range ccffiles.LinkingEndpoints(v.Config) {
				f := checkEndpoint(a, fileUser(v, running), runsOpen(running, v.Name, a.Name))
				if f == nil {
					proven++
					continue
				}
				out = append(out, *f)
			}
		}
		// A service keeps accepting unauthenticated peers until it restarts, even if the setting
		// was removed from its files.
		for _, st := range running {
			for _, e := range st.Endpoints {
				if e.Security.Optional && !filesAllowUnauthenticated(services, st.Service, e.Endpoint) {
					out = append(out, doctor.Finding{Severity: doctor.Warning, Incidental: true, Saw: fmt.Sprintf("%s %s runs with AllowUnauthenticatedPeers=true, which its files do not have", st.Service, e.Endpoint),
						Why: "anyone can join it without the secret", Do: "restart the service"})
				}
			}
		}
		if len(out) == 0 && proven > 0 {
			out = append(out, doctor.Finding{Saw: "peers are authenticated on " + console.Count(proven, "port") + "; none was refused"})
		}
		return out
	}}
}

// runsOpen reports whether an endpoint of a running service admits peers without a secret. Its files do not
// show that if a flag or variable is the cause.
func runsOpen(running []cache.Status, service, endpoint string) bool {
	isOpen := func(e cache.EndpointStatus) bool { return e.Endpoint == endpoint && e.Security.Open != "" }
	return slices.ContainsFunc(running, func(st cache.Status) bool { return st.Service == service && slices.ContainsFunc(st.Endpoints, isOpen) })
}

// filesAllowUnauthenticated reports whether the files of a service set AllowUnauthenticatedPeers
// for an endpoint.
func filesAllowUnauthenticated(services []ccf.Service, service, endpoint string) bool {
	return slices.ContainsFunc(services, func(v ccf.Service) bool {
		a, _ := v.Config.Auxiliary(endpoint)
		return v.Name == service && a.Lateral != nil && a.Lateral.AllowUnauthenticatedPeers
	})
}

// makePrivate returns a chmod command if err shows that a secret file was rejected because other
// users can access it. It offers no chown, because the correct owner is not known here.
func makePrivate(path string, err error) []string {
	if st, statErr := os.Stat(path); statErr == nil && errors.Is(err, secret.ErrLoose) && st.Mode().Perm()&0o077 != 0 {
		return []string{"chmod 600 " + textfmt.ShellQuote(path)}
	}
	return nil
}

// fileUser returns the user for whom a service's secret files must be readable and private. This is
// the user of the service's unit or running process, and otherwise the current user. If the current
// user is root, each file is checked against its own owner.
func fileUser(v preflight.Service, running []cache.Status) secret.User {
	if v.Account != nil {
		return secret.User(v.Account.UID)
	}
	for _, st := range running {
		if st.Service == v.Name {
			return secret.UserOf(fmt.Sprintf("/proc/%d", st.PID))
		}
	}
	if me := secret.Me(); me != 0 {
		return me
	}
	return secret.Owner
}

// checkEndpoint checks the secret, the certificate and the authentication settings of an endpoint.
// It returns the first finding, or nil.
func checkEndpoint(a ccf.Auxiliary, user secret.User, runsOpen bool) *doctor.Finding {
	l := a.Lateral
	at := ccffiles.Position(a, "ClusterSecretFile").String() + ": "
	if l.ClusterSecretFile != "" {
		if _, err := user.Read(l.ClusterSecretFile); err != nil {
			return &doctor.Finding{Severity: doctor.Failure, Saw: at + err.Error(), Why: "the service does not start with it",
				Do: "follow the message; lateral keygen creates a secret file", Run: makePrivate(l.ClusterSecretFile, err)}
		}
	}
	if l.CertFile != "" {
		p, err := user.OpenPKI(l.CertFile, l.KeyFile, l.CAFile, nil)
		if err != nil {
			return &doctor.Finding{Severity: doctor.Failure, Saw: ccffiles.Position(a, "CertFile").String() + ": " + err.Error(), Why: "the service does not start with it", Do: "follow the message", Run: makePrivate(l.KeyFile, err)}
		}
		for _, c := range p.Status().Certificates {
			if warning := c.Warning(time.Now()); warning != "" {
				return &doctor.Finding{Severity: doctor.Warning, Incidental: true, Saw: ccffiles.Position(a, "CertFile").String() + ": " + warning,
					Why: "from then on no new links are made with this host", Do: "replace the certificate and its key; they are reloaded automatically"}
			}
		}
	}
	if l.Secured() && l.AllowUnauthenticatedPeers {
		return &doctor.Finding{Severity: doctor.Warning, Incidental: true, Saw: fmt.Sprintf("%s: %s still accepts peers without the secret (AllowUnauthenticatedPeers)", ccffiles.Position(a, "AllowUnauthenticatedPeers"), a.Name),
			Why: "anyone who reaches the port can join, and read, change and remove all its keys",
			Do:  "when lateral mesh says that all linked peers use the secret, remove the setting and restart, host by host"}
	}
	// An endpoint without a secret is a risk only if other machines can connect to it.
	host, err := netip.ParseAddr(l.TcpListenerHost)
	if l.Secured() || !l.Receive || err == nil && host.IsLoopback() {
		return nil
	}
	if l.Confined() && !runsOpen {
		return &doctor.Finding{Saw: a.Name + " has no cluster secret, and links only with the nodes of this machine"}
	}
	return &doctor.Finding{Severity: doctor.Warning, Incidental: true, Saw: fmt.Sprintf("%sno cluster secret for %s, which listens on TCP port %d beyond loopback", at, a.Name, l.TcpListenerPort),
		Why: "anyone who reaches the port can join, and read, change and remove all its keys",
		Do:  `unless Java nodes take part, follow "Adding a secret to a running cluster" in docs/jcs/security.md`}
}
