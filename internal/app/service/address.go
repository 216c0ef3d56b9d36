// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"lateral/internal/app/console"
	"lateral/internal/app/redisconf"
	"lateral/internal/ops/sysinfo"
)

const loopback = "127.0.0.1"

// An address is where an API listens.
type address struct {
	origin  string // the flag or configuration line that set the address, for messages
	target  string // HOST:PORT, or a path with a slash
	network string // "tcp" or "unix"; "tcp4" or "tcp6" for all addresses of one IP family
	tls     tlsUse
	// fromBind is set if the address comes from the directives bind and port. A public address
	// without a password then runs in Redis's protected mode, instead of being a startup error.
	fromBind bool
	password *redisconf.Password // the password given in a URL, or nil

	forCluster bool // the address comes from cluster-client-port
}

type tlsUse int

const (
	tlsIfCertificate tlsUse = iota
	tlsNever
	tlsAlways
)

func (a address) isSocket() bool { return a.network == "unix" }

func (a address) String() string { return a.origin + " " + a.target }

func socketAddress(origin, path string) address {
	if !strings.Contains(path, "/") {
		path = "./" + path
	}
	return address{origin: origin, target: path, network: "unix", tls: tlsNever}
}

// networkOf returns the network on which to listen for a host. It restricts a wildcard address to
// its own IP family, as Redis does. With plain "tcp", Go would listen on both families.
func networkOf(host string) string {
	return cmp.Or(map[string]string{"0.0.0.0": "tcp4", "::": "tcp6"}[host], "tcp")
}

func targets(list []address) (out []string) {
	for _, a := range list {
		out = append(out, a.target)
	}
	return out
}

var schemes = map[string]map[string]tlsUse{
	"--resp":    {"redis": tlsNever, "valkey": tlsNever, "rediss": tlsAlways, "valkeys": tlsAlways},
	"--http":    {"http": tlsNever, "https": tlsAlways},
	"--metrics": {"http": tlsNever},
}

var (
	defaultPorts = map[string]string{"redis": "6379", "valkey": "6379", "rediss": "6379", "valkeys": "6379", "http": "80", "https": "443"}
	addressForms = map[string]string{
		"--resp":    "write PORT, HOST:PORT, redis://HOST:PORT, rediss:// for TLS, or the path of a socket, with a slash",
		"--http":    "write PORT or HOST:PORT",
		"--metrics": "write PORT, :PORT or HOST:PORT",
	}
)

func parseAddresses(flag string, texts []string) (list []address, err error) {
	for _, text := range texts {
		a, err := parseAddress(flag, text)
		if err == nil && a.isSocket() && flag != "--resp" {
			err = errors.New("a path is not a TCP address")
		}
		if err != nil {
			return nil, &console.Problem{Saw: flag + ": " + err.Error(), Do: addressForms[flag], Err: errListener}
		}
		list = append(list, a)
	}
	return list, nil
}

// parseAddress parses a value of --resp, --http or --metrics. Its errors do not quote text that may
// be a password.
func parseAddress(flag, text string) (address, error) {
	if path, ok := strings.CutPrefix(text, "unix:"); ok && strings.HasPrefix(path, "/") {
		path = strings.TrimPrefix(path, "//")
		if path == "" || strings.ContainsAny(path, "?@") {
			return address{}, errors.New("unix:// takes a path and nothing else")
		}
		return socketAddress(flag, path), nil
	}
	switch {
	case strings.Contains(text, "://"):
		return parseURL(flag, text)
	case strings.Contains(text, "/"):
		return socketAddress(flag, text), nil
	case strings.Contains(text, "@"):
		return address{}, errors.New("only a URL may have a password")
	}
	if n, err := strconv.Atoi(text); err == nil && n != 0 {
		text = net.JoinHostPort(loopback, text)
	}
	return tcpAddress(flag, text)
}

func tcpAddress(flag, text string) (address, error) {
	_, port, err := net.SplitHostPort(text)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	if err != nil {
		return address{}, fmt.Errorf("%.80q has no valid port", text)
	}
	return address{origin: flag, target: text, network: "tcp"}, nil
}

func parseURL(flag, text string) (address, error) {
	u, err := url.Parse(text)
	if err != nil {
		return address{}, errors.New("the URL is not valid")
	}
	use, known := schemes[flag][u.Scheme]
	if !known {
		return address{}, errors.New("the URL has the unknown scheme " + u.Scheme)
	}
	// A URL copied from a client may end in a database number. It is ignored, since all databases
	// are served.
	database := strings.Trim(u.Path, "/0123456789") == ""
	if !database || u.RawQuery+u.Fragment != "" {
		return address{}, errors.New("the URL has more than a server address")
	}
	a, err := tcpAddress(flag, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPorts[u.Scheme])))
	a.tls = use
	if err != nil || u.User == nil {
		return a, err
	}
	password, _ := u.User.Password()
	ofDefault := cmp.Or(u.User.Username(), "default") == "default"
	if flag != "--resp" || password == "" || !ofDefault {
		return address{}, errors.New("the URL may only have the user default, as in redis://:PASSWORD@HOST")
	}
	sum := sha256.Sum256([]byte(password))
	a.password = &sum
	return a, nil
}

// finalizeAddresses determines the actual address of each listener, and removes duplicates. An
// address without a host, such as :6379, means all interfaces if clients must authenticate, and
// otherwise loopback. An address that systemd has opened is replaced with the address of that
// socket.
func (o *Options) finalizeAddresses(list []address, authenticated bool) (settled []address) {
	for _, a := range list {
		if strings.HasPrefix(a.target, ":") && !a.isSocket() && !authenticated {
			a.target = loopback + a.target
		}
		if i := slices.IndexFunc(o.activated, func(s net.Addr) bool { return sameAddress(a.target, s) }); i >= 0 {
			a.target = o.activated[i].String()
		}
		i := slices.IndexFunc(settled, func(b address) bool { return b.target == a.target })
		if i < 0 || strings.HasSuffix(a.target, ":0") {
			settled = append(settled, a)
		} else if settled[i].tls != tlsAlways && a.tls != tlsIfCertificate {
			settled[i].tls = a.tls
		}
	}
	return settled
}

func (o *Options) isActivated(target string) bool {
	return slices.ContainsFunc(o.activated, func(s net.Addr) bool { return s.String() == target })
}

// probeHost returns an error unless host is an address of this machine. It binds a UDP socket, so
// that it occupies no TCP port.
func probeHost(host string) error {
	conn, err := net.ListenPacket(strings.Replace(networkOf(host), "tcp", "udp", 1), net.JoinHostPort(host, "0"))
	if err != nil {
		return err
	}
	return conn.Close()
}

// listenProblem explains why a TCP listener could not be opened. If the port is in use, it tries to
// identify the process that holds it. The advice suggests portFlag for choosing another port.
func listenProblem(a address, err error, why, portFlag string) error {
	p := &console.Problem{Saw: a.String() + ": " + err.Error(), Why: why, Do: "choose another port with " + portFlag, Err: err}
	at, invalid := net.ResolveTCPAddr(a.network, a.target)
	if invalid != nil || !errors.Is(err, syscall.EADDRINUSE) {
		return p
	}
	p.Saw = a.String() + ": address already in use"
	p.Do = "stop the other process, or " + p.Do
	ip, _ := netip.AddrFromSlice(at.IP)
	owner, hidden := sysinfo.OwnerOf("tcp", ip.Unmap(), uint16(at.Port))
	if hidden == nil {
		p.Saw += fmt.Sprintf("; it is held by pid %d (%s)", owner.PID, owner.Name)
	} else if errors.Is(hidden, sysinfo.ErrHidden) {
		p.Saw += fmt.Sprintf("; it is held by a process of another user, which sudo ss -ltnp sport = :%d shows", at.Port)
	}
	return p
}
