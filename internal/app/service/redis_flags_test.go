// SPDX-License-Identifier: Apache-2.0

package service

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/app/redisconf"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/redis/setting"
)

// inScratch changes to a temporary directory with the given files, as pairs of name and content. It adds a cache.ccf,
// so that the machine's own configuration is not used.
func inScratch(t *testing.T, files ...string) {
	t.Chdir(t.TempDir())
	for pair := range slices.Chunk(append([]string{"cache.ccf", "jcs.default=\n"}, files...), 2) {
		if err := os.WriteFile(pair[0], []byte(pair[1]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// optionsOf builds Options from assignments such as port=1. Names without a field become redis.conf directives.
func optionsOf(words string) *Options {
	o := &Options{Origins: map[string]string{}, SettingFlags: map[string]string{}}
	lists := map[string]*[]string{"resp": &o.Resp, "http": &o.HTTP, "config": &o.Config}
	texts := map[string]*string{"service": &o.Service, "resp-password-file": &o.RespPasswordFile, "log-level": &o.LogLevel, "maxmemory": &o.MaxMemory}
	for word := range strings.FieldsSeq(words) {
		name, value, _ := strings.Cut(word, "=")
		o.Origins[name] = "--" + name
		if list := lists[name]; list != nil {
			*list = append(*list, value)
		} else if text := texts[name]; text != nil {
			*text = value
		} else if row := setting.Lookup(name); row != nil && row.EmptyFlagIsUnset {
			o.SettingFlags[name] = strings.TrimSpace(o.SettingFlags[name] + " " + strings.ReplaceAll(value, ",", " "))
		} else {
			o.RedisLine = append(o.RedisLine, name+" "+redisconf.Quote(value))
		}
	}
	return o
}

func resolved(t *testing.T, words string) (*Options, *Plan) {
	t.Helper()
	o := optionsOf(words)
	p, err := o.Resolve()
	if err != nil {
		t.Fatalf("%s: %v", words, err)
	}
	return o, p
}

const tlsLines = "tls-port 2\ntls-cert-file c\ntls-key-file k\ntls-auth-clients no\n"

func TestListenersOfFlagsAndFiles(t *testing.T) {
	inScratch(t, "socket.conf", "unixsocket s\nrequirepass a", "tls.conf", "port 1\n"+tlsLines, "none.conf", "port 0")
	all := func(port string) string {
		if probeHost("::") != nil {
			return "0.0.0.0:" + port + "/tcp4"
		}
		return "0.0.0.0:" + port + "/tcp4 [::]:" + port + "/tcp6"
	}
	for words, want := range map[string]string{
		"port=7":                         "127.0.0.1:7",
		"port=0":                         "",
		"port=0 unixsocket=s":            "./s",
		"unixsocket=s":                   "./s",
		"port=7 resp=7 resp=8":           "127.0.0.1:7 127.0.0.1:8",
		"bind=127.0.0.1 bind=-192.0.2.1": "127.0.0.1:6379",
		"bind=* bind=::* requirepass=a":  "0.0.0.0:6379/tcp4 [::]:6379/tcp6",
		"requirepass=a":                  all("6379"),
		"protected-mode=no":              all("6379"),
		"protected-mode=no resp=:7":      ":7",
		"requirepass=a unixsocket=s":     "./s",
		"resp-password-file=f":           "127.0.0.1:6379",
		"resp=:7":                        "127.0.0.1:7",
		"resp=:7 requirepass=a":          ":7",
		"resp=:7 resp-password-file=f":   ":7",
		"resp=redis://:a@0.0.0.0/0":      "0.0.0.0:6379",
		"resp=unix://./s":                "./s",
		"resp=redis://:1 resp=rediss://:2 config=tls.conf": "127.0.0.1:1 127.0.0.1:2+tls",
		"config=socket.conf":                            all("6379") + " ./s",
		"config=socket.conf port=7":                     all("7") + " ./s",
		"config=socket.conf resp=7":                     "127.0.0.1:7 ./s",
		"config=none.conf":                              "",
		"config=tls.conf":                               "127.0.0.1:1 127.0.0.1:2+tls",
		"config=tls.conf resp=7":                        "127.0.0.1:7+tls",
		"service=a config=cache.ccf":                    "",
		"service=a config=cache.ccf config=socket.conf": all("6379") + " ./s",
	} {
		o, _ := resolved(t, words)
		var got []string
		for _, a := range o.respListeners().addresses {
			text := a.target
			if a.network == "tcp4" || a.network == "tcp6" {
				text += "/" + a.network
			}
			if o.respListeners().cert != "" && a.tls != tlsNever {
				text += "+tls"
			}
			got = append(got, text)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %q, want %q", words, got, want)
		}
	}
	if o, _ := resolved(t, "http=1 http=:2 http=http://localhost:3"); fmt.Sprint(o.HTTP) != "[127.0.0.1:1 127.0.0.1:2 localhost:3]" {
		t.Errorf("--http is %q, want three loopback addresses", o.HTTP)
	}
}

func TestWrongRedisFlagsFailInResolve(t *testing.T) {
	inScratch(t, "tls.conf", tlsLines, "mixed.ccf", "jcs.default=\nrequirepass hunter2",
		"linked.ccf", "jcs.default.cacheattributes.Mode=ordered\n")
	for words, want := range map[string]string{
		"port=x":                                   "not a number",
		"resp=99999":                               "no valid port",
		"resp=localhost":                           "no valid port",
		"resp=:hunter2@localhost:1":                "only a URL",
		"resp=redis://app:hunter2@localhost":       "only have the user default",
		"resp=redis://:hunter2@localhost:x":        "not valid",
		"resp=http://localhost":                    "unknown scheme",
		"resp=rediss://localhost":                  "without a certificate",
		"resp=redis://:1 config=tls.conf":          "only URLs without TLS",
		"http=./s":                                 "not a TCP address",
		"resp=0.0.0.0:7":                           "--resp 0.0.0.0:7 without a password",
		"bind=192.0.2.1 requirepass=hunter2":       "not an address of this host",
		"port=0 resp=7":                            "turns TCP off",
		"bind=127.0.0.1 resp=7":                    "applies to --port",
		"requirepass=hunter2 resp-password-file=f": "both set the password",
		"requirepass=a resp=redis://:hunter2@":     "both set the password",
		"unixsocket=none/s":                        "no directory none",
		"unixsocketperm=660":                       "there is no socket",
		"unixsocket=s unixsocketgroup=no-such":     "no group",
		"daemonize=yes":                            "foreground",
		"notify-keyspace-events=?":                 "--notify-keyspace-events: Invalid event class",
		"config=mixed.ccf":                         "among the keys",
		"config=linked.ccf tls-replication=yes":    "not encrypted",
	} {
		_, err := optionsOf(words).Resolve()
		if err == nil {
			t.Errorf("%s: no error", words)
			continue
		}
		if got := fmt.Sprint(*console.Problems(err)[0]); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: %s; want %q, and no password", words, got, want)
		}
	}
}

func TestFlagsOverrideRedisConf(t *testing.T) {
	inScratch(t, "r", "requirepass a\nloglevel debug\nmaxmemory 64mb\ntimeout 9\ndir .\n")
	o, p := resolved(t, "config=r")
	if got := fmt.Sprint(o.LogLevel, p.MaxMemory, p.Config.Directives["timeout"].Value, o.StateDir); got != fmt.Sprint("debug", 64<<20, "9", ".") {
		t.Errorf("settings = %s, want the file's values", got)
	}
	if err := os.Mkdir("mine", 0o700); err != nil {
		t.Fatal(err)
	}
	o, p = resolved(t, "config=r log-level=info maxmemory=0 dir=mine requirepass=b")
	if got := fmt.Sprint(o.LogLevel, p.MaxMemory, o.StateDir); got != fmt.Sprint("info", 0, "mine") || *o.password != sha256.Sum256([]byte("b")) {
		t.Errorf("settings = %s, want the flags' values and password", got)
	}
}

// A service does not start if the directory of its redis.conf or of its flag is missing.
func TestMissingDirIsRefused(t *testing.T) {
	inScratch(t, "r", "dir unmounted\nappendonly yes\n")
	for _, words := range []string{"config=r", "dir=unmounted"} {
		if _, err := optionsOf(words).Resolve(); !strings.Contains(fmt.Sprint(err), "unmounted does not exist") {
			t.Errorf("Resolve with %s = %v, want a refusal of the missing directory", words, err)
		}
	}
	if _, err := optionsOf("service=a config=cache.ccf config=r appendonly=no resp=7").Resolve(); !strings.Contains(fmt.Sprint(err), "unmounted does not exist") {
		t.Errorf("Resolve of a named service = %v, want a refusal of the missing directory", err)
	}
	resolved(t, "config=r save= appendonly=no") // a service without files needs no directory
}

func TestAdviceForFilesOfAnotherUser(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("lateral.data", 0o700); err != nil {
		t.Fatal(err)
	}
	denied := &os.PathError{Op: "open", Path: "lateral.data/view.json", Err: os.ErrPermission}
	if do := console.ProblemOf(stateDirProblem(denied)).Do; !strings.Contains(do, "chown") || strings.Contains(do, "--dir") {
		t.Errorf("advice = %q, want chown, and no other directory", do)
	}
}

func TestPersistenceOfRedisFlags(t *testing.T) {
	inScratch(t)
	for words, want := range map[string]bool{
		"appendonly=no": true, "save=": false, "save= appendonly=yes": true,
		"service=a config=cache.ccf": false, "service=a config=cache.ccf appendonly=yes": true,
		"service=a config=cache.ccf resp=7": true, "service=a config=cache.ccf resp=7 save=": false,
	} {
		if _, p := resolved(t, words); nodeenv.Persists(p.Config) != want {
			t.Errorf("%s: want Persist=%v", words, want)
		}
	}
}

func TestChoiceOfRedisData(t *testing.T) {
	inScratch(t, "r", "dir .\ndbfilename old.rdb", "old.rdb", "", "appendonly.aof", "", "used.data", "")
	for words, want := range map[string]string{"": "", "config=r": "old.rdb", "config=r appendonly=yes": "appendonly.aof",
		"dir=. appendonly=no": "", "config=r service=used": ""} {
		if o, _ := resolved(t, words); o.redisData != want {
			t.Errorf("%s: loads %q, want %q", words, o.redisData, want)
		}
	}
}

func TestOnlyAnExplicitLineEndsProtectedMode(t *testing.T) {
	inScratch(t)
	for words, warning := range map[string]string{"bind=*": "are refused", "bind=* protected-mode=no": "anyone who can reach"} {
		o, p := resolved(t, words)
		protected := (&service{options: o, clients: &listeners{}}).logins().Protected
		if protected != (words == "bind=*") || !strings.Contains(fmt.Sprint(p.Config.Findings), warning) {
			t.Errorf("%s: protected is %v; %v", words, protected, p.Config.Findings)
		}
	}
}

func TestHiddenUserData(t *testing.T) {
	var out strings.Builder
	slog.New(redactor{slog.NewTextHandler(&out, nil)}).With("n", 1).Warn("failed", "error", fmt.Errorf("the host's key %q, near 'anna'", `a"nna`))
	if got := out.String(); !strings.Contains(got, "the host's key (redacted), near (redacted)") {
		t.Errorf("log = %s, want both quoted values redacted", got)
	}
}

// As in Redis, the TLS port requires a trusted client certificate by default.
func TestClientsOfTLSPortNeedACertificate(t *testing.T) {
	cert, key := selfSigned(t)
	inScratch(t, "c", string(cert), "k", string(key), "r", "port 0\ntls-port 2\ntls-cert-file c\ntls-key-file k\ntls-ca-cert-file c\n")
	o, _ := resolved(t, "config=r")
	port, err := o.respListeners().openTLS(slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	trusted, _ := tls.X509KeyPair(cert, key)
	other, _ := tls.X509KeyPair(selfSigned(t))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(cert)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for name, shown := range map[string]*tls.Certificate{"trusted": &trusted, "other": &other, "none": {}} {
		far, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		near, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			defer far.Close()
			show := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return shown, nil }
			tls.Client(far, &tls.Config{RootCAs: roots, ServerName: "host", GetClientCertificate: show}).Read(make([]byte, 1))
		}()
		err = tls.Server(near, port.Config()).Handshake()
		near.Close()
		if (err == nil) != (name == "trusted") {
			t.Errorf("handshake with certificate %s = %v, want success only for trusted", name, err)
		}
	}
}

func selfSigned(t *testing.T) (cert, key []byte) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{DNSNames: []string{"host"}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw})
}
