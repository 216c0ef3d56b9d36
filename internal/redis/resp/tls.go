// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/setting"
)

// shakeHands completes the handshake of a TLS client, and reports whether the client can be served. A
// handshake that stalls ends with the time for a login, or else when the server stops.
func (c *client) shakeHands() bool {
	conn := rawsock.TLSOf(c.conn)
	if conn == nil {
		return true
	}
	s := c.server
	if s.config.TLS.Handshake(s.stopped, conn) != nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.authenticated {
		s.unauthenticated.Admit(c, time.Now())
	} else {
		s.unauthenticated.NoteProgress(c, time.Now())
	}
	return true
}

// reloadsTLS reports whether CONFIG SET gives a TLS setting the value that it already has. As in Redis,
// that reloads all TLS files, and so serves as a renewal hook. row may be nil.
func (s *Server) reloadsTLS(row *setting.Setting, wanted string) bool {
	if s.config.TLS == nil || row == nil || !strings.HasPrefix(row.Name, "tls-") {
		return false
	}
	files := s.config.TLS.Files.Config()
	paths := map[*setting.Setting]string{setting.TLSCertFile: files.Cert, setting.TLSKeyFile: files.Key,
		setting.TLSCAFile: files.CAFile, setting.TLSCADir: files.CADir}
	if path := paths[row]; path != "" && wanted != "" {
		path, _ = filepath.Abs(path)
		wanted, err := filepath.Abs(wanted)
		return err == nil && wanted == path
	}
	value, err := row.Type.Parse(wanted)
	return err == nil && value.Text == cmp.Or(s.settings.own[row.Name], s.settings.Get(row).Text)
}

// writeTLS writes the TLS section of INFO, with Valkey's fields. The client certificate is the one that
// this host presents to its peers or its tier.
func writeTLS(s *Server, r *infoReport) {
	var forClients cache.TLSStatus
	if s.config.TLS != nil {
		forClients = s.config.TLS.Status()
	}
	var all []cache.TLSStatus
	if s.config.TLSFiles != nil {
		all = s.config.TLSFiles.Status()
	}
	outgoing := slices.DeleteFunc(slices.Clone(all), func(st cache.TLSStatus) bool { return st.Use != cache.TLSForPeers && st.Use != cache.TLSForTier })
	writeExpiry(r, "tls_server_cert", cache.CertificateOwn, forClients)
	writeExpiry(r, "tls_client_cert", cache.CertificateOwn, outgoing...)
	writeExpiry(r, "tls_ca_cert", cache.CertificateAuthority, forClients)
	r.line("lateral_tls_failed_handshakes", forClients.FailedHandshakes)
	for i, st := range all {
		first, _ := firstToExpire("", st)
		loadErrors := 0
		if st.LoadError != "" {
			loadErrors = 1
		}
		r.line(fmt.Sprint("lateral_tls_files_", i), fmt.Sprintf("use=%s,expires_in_seconds=%d,load_error=%d", st.Use, secondsLeft(first), loadErrors))
	}
}

func writeExpiry(r *infoReport, prefix, role string, sets ...cache.TLSStatus) {
	c, found := firstToExpire(role, sets...)
	if !found {
		c.Serial = "none"
	}
	r.line(prefix+"_serial", c.Serial)
	r.line(prefix+"_expires_in_seconds", secondsLeft(c))
}

// firstToExpire considers the certificates with the given role, or all if role is "".
func firstToExpire(role string, sets ...cache.TLSStatus) (first cache.CertificateStatus, found bool) {
	for _, st := range sets {
		for _, c := range st.Certificates {
			if (role == "" || c.Role == role) && (!found || c.NotAfter.Before(first.NotAfter)) {
				first, found = c, true
			}
		}
	}
	return first, found
}

func secondsLeft(c cache.CertificateStatus) int64 { return max(c.NotAfter.Unix()-time.Now().Unix(), 0) }

// followAuthorities returns a function for the housekeeper. It has the settings reported to the other hosts
// again when the authorities for clients have changed.
func (s *Server) followAuthorities() func() {
	var reported cache.Setting
	return func() {
		if now, _ := s.comparedAuthorities(); now != reported {
			reported = now
			s.settingsChanged()
		}
	}
}

// comparedAuthorities describes the authorities for client certificates. They must be the same on the
// hosts between which clients fail over, and compared is false on any other host.
func (s *Server) comparedAuthorities() (_ cache.Setting, compared bool) {
	port := s.config.TLS
	if port == nil || !port.Files.Config().Verifies || s.config.Hosts == nil || s.isLight() {
		return cache.Setting{}, false
	}
	files := port.Files.Config()
	return cache.Setting{Value: fmt.Sprintf("certificates with the checksum %x", port.Files.Current().AuthorityChecksum[:4]),
		Where: strings.TrimSpace(files.CAFile + " " + files.CADir)}, true
}
