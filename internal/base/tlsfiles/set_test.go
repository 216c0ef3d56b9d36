// SPDX-License-Identifier: Apache-2.0

package tlsfiles

import (
	"bytes"
	"crypto/tls"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf16"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/certtest"
)

type spec = certtest.Spec

// A hierarchy is a root, an intermediate CA, and a server's certificate.
type hierarchy struct{ root, mid, leaf *certtest.Cert }

func newHierarchy() (h hierarchy) {
	h.root = certtest.Issue(spec{Name: "root", Left: 900 * certtest.Day})
	h.mid = certtest.Issue(spec{Name: "mid", Issuer: h.root, CA: true, Left: 300 * certtest.Day})
	h.leaf = certtest.Issue(spec{Name: "leaf", Issuer: h.mid})
	return h
}

func configFor(t *testing.T, cert, key, ca string) Config {
	dir := t.TempDir()
	return Config{Use: cache.TLSForClients, Verifies: true, Cert: certtest.Write(t, dir+"/cert", cert), Key: certtest.Write(t, dir+"/key", key),
		CAFile: certtest.Write(t, dir+"/ca", ca)}
}

func open(t *testing.T, c Config) *Set {
	t.Helper()
	s, err := Open(c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func inUTF16(text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		out = append(out, byte(unit), byte(unit>>8))
	}
	return string(out)
}

// Each way to write the same files gives the same chain.
func TestEncodings(t *testing.T) {
	h := newHierarchy()
	replace := func(old, new string) func(string) string {
		return func(text string) string { return strings.ReplaceAll(text, old, new) }
	}
	for name, encode := range map[string]func(string) string{
		"clean":                  replace("\n", "\n"),
		"CRLF":                   replace("\n", "\r\n"),
		"blank lines":            replace("\n", "\n\n"),
		"text between blocks":    replace("-----BEGIN", "Bag Attributes\n    friendlyName: M\xfcller\n-----BEGIN"),
		"OpenSSL's trusted form": replace(" CERTIFICATE", " TRUSTED CERTIFICATE"),
		"byte order mark":        func(text string) string { return "\ufeff" + text },
		"a mark before each":     replace("-----BEGIN", "\ufeff-----BEGIN"),
		"UTF-16":                 inUTF16,
	} {
		s, err := Open(configFor(t, encode(h.mid.PEM()+h.leaf.PEM()), encode(h.leaf.KeyPEM()), encode(h.root.PEM())))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if got := s.Current().Certificate.Certificate; !slices.EqualFunc(got, [][]byte{h.leaf.Raw, h.mid.Raw}, bytes.Equal) || s.Status().LoadError != "" {
			t.Errorf("%s: the chain has %d certificates and the error %q, want the leaf and then the intermediate", name, len(got), s.Status().LoadError)
		}
	}
}

// A block that is not standard PEM is never skipped silently. A file with such a block is refused, and the
// same text in a cluster's stored settings is read whole.
func TestNonstandardPEM(t *testing.T) {
	h := newHierarchy()
	text := h.mid.PEM() + h.leaf.PEM()
	for name, saved := range map[string]string{
		"CR":                  strings.ReplaceAll(text, "\n", "\r"),
		"indented":            strings.ReplaceAll(text, "\n", " \n\t"),
		"no final line break": strings.ReplaceAll(text, "-----\n-----", "----------"),
	} {
		if _, err := Open(configFor(t, saved, h.leaf.KeyPEM(), h.root.PEM())); err == nil || !strings.Contains(err.Error(), "must stand alone") {
			t.Errorf("%s: Open = %v, want an error about the PEM block", name, err)
		}
		stored := Config{CAText: saved}
		if list, err := stored.parseAuthorities(stored.read().authorities); len(list) != 2 || err != nil {
			t.Errorf("%s: the stored text has %d authorities and the error %v, want 2 and none", name, len(list), err)
		}
	}
}

func TestErrorsNameTheCause(t *testing.T) {
	h := newHierarchy()
	cert, key, ca := h.leaf.PEM(), h.leaf.KeyPEM(), h.root.PEM()
	for _, c := range []struct{ cert, key, ca, want string }{
		{cert, h.mid.KeyPEM(), ca, "does not match"},
		{key, cert, ca, "cert: there is no certificate in it"},
		{cert, cert, ca, "found a certificate rather than a key"},
		{cert + h.mid.PEM()[:200], key, ca, "cert: a PEM block is damaged or cut off"},
		{cert + certtest.Block("CERTIFICATE", []byte{0, 0, 0}), key, ca, "cert: a certificate cannot be used: x509: malformed"},
		{"", key, ca, "cert: the file is empty"},
		{string(h.leaf.Raw), key, ca, "if it is DER or PKCS#12, convert it"},
		{cert, certtest.Block("ENCRYPTED PRIVATE KEY", []byte("x")), ca, "be unencrypted PEM"},
		{cert, certtest.Block("OPENSSH PRIVATE KEY", []byte("x")), ca, "failed to parse private key"},
		{cert, key, "text", "ca: it is not PEM"},
		{cert, "", ca, "key: the file is empty"},
		{cert, strings.ReplaceAll(key, "\n", "\r"), ca, "end in LF or CRLF"},
	} {
		if _, err := Open(configFor(t, c.cert, c.key, c.ca)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("Open = %v, want an error with %q", err, c.want)
		}
	}
}

// A broken renewal leaves the old certificate in use, and is reported until the files are repaired.
func TestBrokenRenewals(t *testing.T) {
	for want, breakFiles := range map[string]func(*testing.T, Config, hierarchy){
		"does not match": func(t *testing.T, c Config, h hierarchy) { certtest.Write(t, c.Key, h.mid.KeyPEM()) },
		"no such file":   func(_ *testing.T, c Config, _ hierarchy) { os.Remove(c.Cert) },
		"cut off":        func(t *testing.T, c Config, h hierarchy) { certtest.Write(t, c.CAFile, h.root.PEM()+h.mid.PEM()[:99]) },
		"expired at": func(t *testing.T, c Config, h hierarchy) {
			certtest.Write(t, c.Cert, certtest.Issue(spec{Name: "leaf", Issuer: h.mid, Key: h.leaf.Key, Left: -time.Hour}).PEM())
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHierarchy()
			c := configFor(t, h.leaf.PEM(), h.leaf.KeyPEM(), h.root.PEM())
			s := open(t, c)
			var log bytes.Buffer
			go s.Run(t.Context(), slog.New(slog.NewTextHandler(&log, nil)))
			before := s.Current()
			breakFiles(t, c, h)
			time.Sleep(5 * pollInterval)
			synctest.Wait()
			if got := s.Status().LoadError; !strings.Contains(got, want) || s.Current() != before || strings.Count(log.String(), "not reloaded") != 1 {
				t.Errorf("error %q, old material kept: %t, log %q; want %q, true and one line", got, s.Current() == before, &log, want)
			}
			renewed := certtest.Issue(spec{Name: "leaf", Issuer: h.root})
			certtest.Write(t, c.Cert, renewed.PEM())
			certtest.Write(t, c.Key, renewed.KeyPEM())
			certtest.Write(t, c.CAFile, h.root.PEM())
			time.Sleep(2 * pollInterval)
			if got := s.Status().LoadError; got != "" || !s.Current().Certificate.Leaf.Equal(renewed.Certificate) {
				t.Errorf("after repairing %q: error %q, want none and the renewed certificate", want, got)
			}
		})
	}
}

func TestRenewalIsLoadedOnceItIsValid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHierarchy()
		c := configFor(t, h.leaf.PEM(), h.leaf.KeyPEM(), h.root.PEM())
		s := open(t, c)
		go s.Run(t.Context(), slog.New(slog.DiscardHandler))
		early := certtest.Issue(spec{Name: "leaf", Issuer: h.mid, Key: h.leaf.Key, Age: -10 * time.Second})
		certtest.Write(t, c.Cert, early.PEM())
		for _, want := range []*certtest.Cert{h.leaf, early} {
			time.Sleep(6 * time.Second)
			if got := s.Current().Certificate.Leaf; !got.Equal(want.Certificate) {
				t.Errorf("the certificate in use is valid from %v, want %v", got.NotBefore, want.NotBefore)
			}
		}
	})
}

// The status has each certificate on which connections depend, and no other.
func TestReportedExpiries(t *testing.T) {
	h := newHierarchy()
	old := certtest.Issue(spec{Name: "old", Left: -time.Hour})
	rootBeforeRenewal := certtest.Issue(spec{Name: "root", Key: h.root.Key, Left: -time.Hour})
	for _, c := range []struct {
		ca       string
		verifies bool
		want     string
	}{
		{h.root.PEM() + h.mid.PEM() + old.PEM(), true, "own CN=leaf, issuer CN=mid, authority CN=old"},
		{h.root.PEM() + h.mid.PEM() + old.PEM(), false, "own CN=leaf, issuer CN=mid"},
		{rootBeforeRenewal.PEM() + h.root.PEM() + h.mid.PEM(), true, "own CN=leaf, issuer CN=mid, authority CN=mid"},
	} {
		config := configFor(t, h.leaf.PEM(), h.leaf.KeyPEM(), c.ca)
		config.Verifies = c.verifies
		var got []string
		for _, cert := range open(t, config).Status().Certificates {
			got = append(got, cert.Role+" "+cert.Subject)
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("certificates = %q, want %s", got, c.want)
		}
	}
}

// Authorities that only complete the chain matter only if the chain may need them.
func TestMissingAuthoritiesWithoutVerification(t *testing.T) {
	h := newHierarchy()
	for cert, reported := range map[string]bool{h.leaf.PEM(): true, h.leaf.PEM() + h.mid.PEM(): false} {
		c := configFor(t, cert, h.leaf.KeyPEM(), "")
		c.Verifies = false
		if got := open(t, c).Status().LoadError; (got != "") != reported {
			t.Errorf("with %d certificates: error %q, want one: %t", strings.Count(cert, "BEGIN"), got, reported)
		}
	}
}

// A directory may hold other files, and a link whose target was removed.
func TestDirectoryTrustsOnlyHashedNames(t *testing.T) {
	h, dir := newHierarchy(), t.TempDir()
	for name, text := range map[string]string{"89abcdef.0": h.root.PEM(), "unlinked.crt": h.mid.PEM(), "leaf.key": h.leaf.KeyPEM(), "README": "text"} {
		certtest.Write(t, filepath.Join(dir, name), text)
	}
	os.Symlink("removed.pem", filepath.Join(dir, "0123abcd.0")) // not every system allows links
	s := open(t, Config{CADir: dir, Verifies: true})
	if want := h.root.Client(nil).RootCAs; !s.Current().Roots.Equal(want) || s.Status().LoadError != "" {
		t.Errorf("error %q; want none, and only the root to be trusted", s.Status().LoadError)
	}
}

// A Dialer follows the certificate of a server for as long as it is used.
func TestDialerFollowsTheServer(t *testing.T) {
	root := certtest.Issue(spec{Name: "root", Left: 900 * certtest.Day})
	served := make(chan *certtest.Cert, 1)
	ln, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		c := <-served
		return &tls.Certificate{Certificate: [][]byte{c.Raw}, PrivateKey: c.Key}, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			conn.(*tls.Conn).Handshake()
			conn.Close()
		}
	}()
	d := &Dialer{Files: open(t, Config{Use: cache.TLSForTier, CAText: root.PEM(), Verifies: true})}
	expect := func(want string) {
		t.Helper()
		list := d.Status().Certificates
		if last := list[len(list)-1]; last.Role+" "+last.Subject != want {
			t.Errorf("the last certificate is %s %s, want %s", last.Role, last.Subject, want)
		}
	}
	served <- certtest.Issue(spec{Name: "first", Issuer: root})
	conn, err := d.Dial(t.Context(), &net.Dialer{}, ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	expect("server CN=first")
	for name, left := range map[string]time.Duration{"expired": -time.Hour, "renewed": time.Hour} {
		served <- certtest.Issue(spec{Name: name, Issuer: root, Left: left})
		d.recheck(t.Context())
		expect("server CN=" + name)
	}
	conn.Close()
	d.recheck(t.Context())
	expect("authority CN=root")
}

func FuzzFile(f *testing.F) {
	h := newHierarchy()
	f.Add([]byte(h.leaf.KeyPEM() + h.leaf.PEM() + h.mid.PEM() + h.root.PEM()))
	f.Add(h.leaf.Raw)
	f.Fuzz(func(t *testing.T, data []byte) {
		c, all := Config{Use: cache.TLSForClients, Now: time.Now, Cert: "f", Key: "f", CAFile: "f", Verifies: true}, file{path: "f", data: data}
		m, err := c.parse(contents{all, all, []file{all}})
		if err == nil && !bytes.Equal(m.Certificate.Certificate[0], m.Certificate.Leaf.Raw) {
			t.Error("the chain does not begin with the key's certificate")
		}
	})
}
