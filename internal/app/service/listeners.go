// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"lateral/internal/app/console"
	"lateral/internal/app/redisconf"
	"lateral/internal/cluster/secret"
	"lateral/internal/cluster/tlsport"
	"lateral/internal/redis/resp"
	"lateral/internal/redis/setting"
)

// listenerOptions holds the listener settings of one API, either RESP or HTTP.
type listenerOptions struct {
	flag                   string // --resp or --http
	credential             string // "password" or "token", for messages
	addresses              []address
	password               *redisconf.Password // if set, used instead of the password in fullFile
	aclNeedsLogin          bool                // an ACL rule requires clients to log in
	protectedModeOff       bool                // protected-mode no
	fullFile, readOnlyFile string              // paths of the credentials for full and for read-only access
	cert, key              string
	redisTLS               redisconf.TLS // zero for HTTP
}

func (o *Options) respListeners() listenerOptions {
	list := o.respAddresses
	if len(list) == 0 && len(o.Resp) > 0 { // Resolve has added the default address
		list = []address{{origin: "--port", target: o.Resp[0], network: "tcp"}}
	}
	var redisTLS redisconf.TLS
	if o.redis != nil {
		redisTLS = o.redis.TLS
	}
	return listenerOptions{flag: "--resp", credential: "password", redisTLS: redisTLS, addresses: list, password: o.password, aclNeedsLogin: o.defaultUserNeedsLogin(),
		protectedModeOff: o.redis != nil && o.redis.Unprotected, fullFile: o.RespPasswordFile, readOnlyFile: o.RespReadPasswordFile, cert: redisTLS.CertFile, key: redisTLS.KeyFile}
}

func (o *Options) httpListeners() listenerOptions {
	return listenerOptions{flag: "--http", credential: "token", addresses: o.httpAddresses,
		fullFile: o.HTTPTokenFile, readOnlyFile: o.HTTPReadTokenFile, cert: o.HTTPCert, key: o.HTTPKey}
}

// certificateRemedies says how to turn on TLS for each API.
var certificateRemedies = map[string]string{
	"--http": "specify a certificate with --http-cert and --http-key",
	"--resp": "set tls-port, tls-cert-file and tls-key-file",
}

var errListener = errors.New("the listener cannot be opened with these settings")

func listenerProblem(saw, why, do string) error {
	return &console.Problem{Saw: saw, Why: why, Do: do, Err: errListener}
}

// checkListeners rejects options that contradict each other, or that would leave an API open to
// other hosts. It reads no credential files.
func (o *Options) checkListeners() error {
	for _, l := range []listenerOptions{o.httpListeners(), o.respListeners()} {
		if err := l.check(); err != nil {
			return err
		}
		for _, a := range l.addresses {
			if err := o.checkAddress(a); err != nil {
				return err
			}
		}
	}
	_, err := o.socketAccess()
	return err
}

func (l listenerOptions) authenticates() bool {
	return l.password != nil || l.aclNeedsLogin || l.fullFile+l.readOnlyFile != ""
}

func (l listenerOptions) check() error {
	if len(l.addresses) == 0 && l.fullFile+l.readOnlyFile+l.cert+l.key != "" {
		return listenerProblem("files for "+l.flag+", which is not set", "they would protect nothing", "set the address to listen on with "+l.flag+" ADDR")
	}
	if (l.cert == "") != (l.key == "") {
		return listenerProblem("a certificate without its key, or a key without its certificate", "TLS needs both", certificateRemedies[l.flag])
	}
	tcp := slices.DeleteFunc(slices.Clone(l.addresses), address.isSocket)
	mayEncrypt := func(a address) bool { return a.tls != tlsNever }
	if l.cert != "" && len(tcp) > 0 && !slices.ContainsFunc(tcp, mayEncrypt) {
		return listenerProblem("a certificate, but "+l.flag+" has only URLs without TLS", "it would protect nothing", "write rediss:// or https://")
	}
	for _, a := range tcp {
		if a.tls == tlsAlways && l.cert == "" {
			return listenerProblem("TLS at "+a.target+" without a certificate", "", certificateRemedies[l.flag])
		}
		if !l.authenticates() && !localOnly(a.target) && !a.fromBind && !l.protectedModeOff {
			return l.unprotected(a)
		}
	}
	return nil
}

func (l listenerOptions) unprotected(a address) error {
	do := "choose a loopback address or a socket, or a " + l.credential + " with " + l.flag + "-" + l.credential + "-file"
	if l.flag == "--resp" {
		do += ", LATERAL_REQUIREPASS or requirepass"
	}
	return listenerProblem(a.String()+" without a "+l.credential,
		"other hosts can connect there and read and change everything; TLS alone does not authenticate clients", do)
}

// checkAddress rejects an IP address that this host does not have, and a socket path whose
// directory does not exist.
func (o *Options) checkAddress(a address) error {
	if o.isActivated(a.target) {
		return nil
	}
	if a.isSocket() {
		dir := filepath.Dir(a.target)
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) && !o.madeAtStart(dir) {
			return listenerProblem(a.String()+": there is no directory "+dir, "", "create it, or choose another path")
		}
		return nil
	}
	host, _, _ := net.SplitHostPort(a.target)
	if host == loopback || host == "" || networkOf(host) != "tcp" {
		return nil
	}
	if err := probeHost(host); err != nil {
		return listenerProblem(a.String()+": "+host+" is not an address of this host", err.Error(), "choose an address that ip address shows")
	}
	return nil
}

// madeAtStart reports whether a directory is created at startup, by the service or by systemd, and
// so may be missing while the service is stopped.
func (o *Options) madeAtStart(dir string) bool {
	dir, _ = filepath.Abs(dir)
	if strings.HasPrefix(dir, "/run/") || strings.HasPrefix(dir, "/var/run/") {
		return true
	}
	data, _ := o.dirForData()
	return slices.ContainsFunc([]string{o.RuntimeDir, data}, func(made string) bool {
		made, _ = filepath.Abs(made)
		return strings.HasPrefix(made+"/", dir+"/")
	})
}

// socketAccess returns the file mode and the group of the Unix sockets for Redis clients.
func (o *Options) socketAccess() (resp.Access, error) {
	access := resp.Access{Mode: cmp.Or(fs.FileMode(o.redis.Get(setting.SocketMode).Number), resp.Private.Mode), Group: resp.Private.Group}
	hasSocket := slices.ContainsFunc(o.respAddresses, address.isSocket)
	for _, name := range []string{"unixsocketperm", "unixsocketgroup"} {
		if o.redis.HasFlag(name) && !hasSocket {
			return access, o.directiveError(name, "there is no socket", "", "specify a socket with --unixsocket")
		}
	}
	name := o.redis.Get(setting.SocketGroup).Text
	if name == "" || !hasSocket {
		return access, nil
	}
	// The group may be given by name or by number.
	if group, err := user.LookupGroup(name); err == nil {
		name = group.Gid
	}
	id, err := strconv.ParseUint(name, 10, 31)
	if err != nil {
		return access, o.directiveError("unixsocketgroup", "there is no group "+name, "", "use the name or number of a group that id shows")
	}
	access.Group = int(id)
	if !o.redis.Has("unixsocketperm") { // the default mode would give the group no access
		access.Mode = 0o660
	}
	return access, nil
}

// listeners holds the open listeners of one API, with its credentials and its certificate.
type listeners struct {
	addresses []address
	auth      *secret.Door // checks HTTP tokens; nil if none is required
	passwords resp.Passwords
	tls       *tlsport.Port // nil without TLS
	lns       []net.Listener
}

// open reads the credential and certificate files of an API. It does not listen yet.
func (l listenerOptions) open(log *slog.Logger) (opened *listeners, err error) {
	opened = &listeners{addresses: l.addresses}
	if l.flag == "--resp" {
		opened.passwords, err = l.readPasswords()
	} else if l.authenticates() {
		opened.auth, err = secret.OpenDoor(l.fullFile, l.readOnlyFile, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("%s-%s-file: %w", l.flag, l.credential, err)
	}
	opened.tls, err = l.openTLS(log)
	if err != nil {
		return nil, err
	}
	return opened, nil
}

// encrypts reports whether clients use TLS at an address.
func (l *listeners) encrypts(a address) bool { return l.tls != nil && a.tls != tlsNever }

func (l *listeners) isPlain(a address) bool { return !l.encrypts(a) }

// warnPlaintext warns if credentials cross a network without TLS.
func (l *listeners) warnPlaintext(log *slog.Logger, flag string, a address) {
	if l.encrypts(a) || localOnly(a.target) {
		return
	}
	remedy := certificateRemedies[flag]
	if l.tls != nil {
		remedy = "close this port when all clients use TLS"
	}
	log.Warn(a.String() + " has no TLS: its password or token, keys and values can be read in transit; " + remedy)
}

// watchFiles reads credentials and certificate again when their files change.
func (l *listeners) watchFiles(ctx context.Context, g *errgroup.Group, log *slog.Logger) {
	if l.auth != nil {
		g.Go(func() error { return l.auth.Run(ctx, log) })
	}
	if l.tls != nil {
		g.Go(func() error { l.tls.Files.Run(ctx, log); return nil })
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
	host, _, _ := net.SplitHostPort(addr)
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || (err == nil && ip.IsLoopback())
}
