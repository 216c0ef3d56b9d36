// SPDX-License-Identifier: Apache-2.0

package service

import (
	"net"
	"slices"
	"strconv"

	"lateral/internal/app/console"
	"lateral/internal/app/redisconf"
	"lateral/internal/base/ccf"
	"lateral/internal/redis/setting"
)

// applyListeners combines all flags and directives about listeners. Afterwards Resp and HTTP list
// the listeners, each as HOST:PORT or as a socket path.
func (o *Options) applyListeners() error {
	named, err := parseAddresses("--resp", o.Resp)
	if err != nil {
		return err
	}
	// The password comes first, because it determines whether to listen on all addresses.
	if err := o.choosePassword(named); err != nil {
		return err
	}
	others, err := o.redisAddresses(named)
	if err != nil {
		return err
	}
	// A redis.conf, or a port or bind directive, determines the TCP port. The default address must
	// then not be added.
	o.NoDefaultPort = o.NoDefaultPort || len(o.RedisFiles) > 0 || o.redis.Has("port") || o.redis.Has("bind")
	o.respAddresses = o.finalizeAddresses(append(named, others...), o.HasPassword() || o.redis.Unprotected)
	o.noteExposure()
	o.Resp = targets(o.respAddresses)

	if err := o.applyMetrics(); err != nil {
		return err
	}
	o.httpAddresses, err = parseAddresses("--http", o.HTTP)
	o.httpAddresses = o.finalizeAddresses(o.httpAddresses, o.HTTPTokenFile+o.HTTPReadTokenFile != "")
	o.HTTP = targets(o.httpAddresses)
	return err
}

// HasPassword reports whether Redis clients must authenticate. It is valid after Resolve.
func (o *Options) HasPassword() bool {
	return o.password != nil || o.defaultUserNeedsLogin() || o.RespPasswordFile+o.RespReadPasswordFile != ""
}

// choosePassword determines the password of Redis clients. A flag or a URL takes precedence over a
// redis.conf. Two flags that conflict are an error.
func (o *Options) choosePassword(named []address) error {
	s := o.redis
	o.password = s.Password
	origin := ""
	if s.HasFlag("requirepass") || s.HasFlag("user") {
		origin = o.origin("requirepass")
	}
	for _, a := range named {
		if a.password == nil {
			continue
		}
		if origin != "" && o.password != nil && *o.password != *a.password {
			return twoPasswords(origin, o.origin("resp"))
		}
		o.password, origin = a.password, o.origin("resp")
	}
	// Check for a conflict with --resp-password-file, and warn if other users of this host can read
	// the password.
	switch {
	case o.password == nil:
	case o.RespPasswordFile != "" && origin != "":
		return twoPasswords(origin, o.origin("resp-password-file"))
	case o.RespPasswordFile != "":
		o.password = nil
		o.findings = append(o.findings, ccf.Finding{File: o.origin("resp-password-file"), Severity: ccf.Note,
			Saw: "it overrides the password in Redis's files"})
	case origin == "" && s.Has("requirepass") && readableByAll(s.Where("requirepass").File):
		o.addFinding(ccf.Warning, "requirepass", "every user of this host can read this file", "chmod o-r "+s.Where("requirepass").File)
	}
	return nil
}

func twoPasswords(one, other string) error {
	return &console.Problem{Saw: one + " and " + other + " both set the password", Do: "give one of them", Err: errListener}
}

// redisAddresses returns the listeners defined by the directives port, tls-port, bind and
// unixsocket. Its argument holds the addresses from --resp. A TCP address in --resp overrides the
// ports of a redis.conf, but not the ports given as flags.
func (o *Options) redisAddresses(named []address) (list []address, err error) {
	s := o.redis
	if s.UnixSocket != "" {
		list = append(list, socketAddress(o.directiveOrigin("unixsocket"), s.UnixSocket))
	}
	port := int(s.Get(setting.Port).Number)
	hasTCP := slices.ContainsFunc(named, func(a address) bool { return !a.isSocket() && !o.isActivated(a.target) })
	portFlag := s.HasFlag("port") || s.HasFlag("tls-port")
	// Reject contradictory flags, and return early if the directives add no TCP listener.
	switch {
	case hasTCP && s.HasFlag("port") && port+s.TLS.Port == 0:
		return nil, o.directiveError("port", "0 turns TCP off, and --resp has a TCP port", "", "give one of them")
	case hasTCP && s.HasFlag("bind") && !portFlag:
		return nil, o.directiveError("bind", "bind applies to --port, and not to --resp", "", "write --port, or --resp HOST:PORT")
	case hasTCP && !portFlag:
		return list, nil
	case len(o.RedisFiles) == 0 && !portFlag && !s.Has("bind") && !(o.bindsAll() && o.hasDefaultPort(named)):
		return list, nil
	}
	if s.TLS.Port != 0 && s.TLS.Port == port {
		return nil, o.directiveError("tls-port", "port is the same", "", "set port to 0 for TLS alone")
	}
	// Without bind, listen on loopback, or on all addresses where Redis would.
	hosts := s.Bind
	if !s.Has("bind") {
		hosts = []redisconf.Address{{Host: loopback}}
	}
	if o.bindsAll() {
		hosts = []redisconf.Address{{Host: "0.0.0.0"}, {Host: "::", Optional: true}}
	}
	// With a separate tls-port, the ordinary port never uses TLS.
	plain := tlsIfCertificate
	if s.TLS.Port != 0 {
		plain = tlsNever
	}
	tcp := append(o.bindAddresses(hosts, port, plain), o.bindAddresses(hosts, s.TLS.Port, tlsAlways)...)
	if len(tcp) == 0 && len(hosts) > 0 && port+s.TLS.Port != 0 {
		return nil, o.directiveError("bind", "this host has none of these addresses", "", "choose one that ip address shows")
	}
	return append(tcp, list...), nil
}

// bindAddresses returns a listener address on the given port for each host. It skips optional hosts
// that this machine does not have.
func (o *Options) bindAddresses(hosts []redisconf.Address, port int, use tlsUse) (list []address) {
	if port == 0 {
		return nil
	}
	origin := "--port"
	if o.redis.Has("bind") {
		origin = o.directiveOrigin("bind")
	}
	for _, h := range hosts {
		if h.Optional && probeHost(h.Host) != nil {
			continue
		}
		target := net.JoinHostPort(h.Host, strconv.Itoa(port))
		list = append(list, address{origin: origin, target: target, network: networkOf(h.Host), tls: use, fromBind: true})
	}
	return list
}

// bindsAll reports whether to listen on all addresses although there is no bind directive. That is
// done where Redis would serve other hosts with the same settings: if protected mode is off, or if
// there is a password.
//
// The password counts only if it comes from a redis-server flag, or from a redis.conf that the user
// has named. One from Lateral's own flags or variables, or from a redis.conf that was found
// automatically, does not.
func (o *Options) bindsAll() bool {
	s := o.redis
	if s.Has("bind") || len(o.activated) > 0 {
		return false
	}
	ofRedis := func(directive string) bool {
		return s.Has(directive) && (s.Where(directive).File == "--"+directive || (!s.HasFlag(directive) && !o.foundRedisFile))
	}
	return s.Unprotected || (o.HasPassword() && slices.ContainsFunc([]string{"requirepass", "user", "aclfile"}, ofRedis))
}

func (o *Options) hasDefaultPort(named []address) bool {
	isServer := o.Service == "" || len(o.Config) == 0
	return isServer && len(named) == 0 && o.redis.UnixSocket == "" && !o.NoDefaultPort
}

// noteExposure adds a finding if the Redis port is reachable from other hosts without a password,
// or if it is limited to this host although the user may expect otherwise.
func (o *Options) noteExposure() {
	exposed := slices.ContainsFunc(o.respAddresses, func(a address) bool { return !localOnly(a.target) })
	const do = "set a password with lateral config set requirepass -"
	switch {
	case !exposed && o.foundRedisFile && o.HasPassword() && !o.redis.Has("bind"):
		o.findings = append(o.findings, ccf.Finding{File: o.RedisFiles[0], Severity: ccf.Note,
			Saw: "without bind only this host can connect", Do: "add bind * for clients on other hosts"})
	case !exposed, o.HasPassword(), o.stored["requirepass"] != "":
	case o.redis.Unprotected:
		o.addFinding(ccf.Warning, "protected-mode", "unless the cluster has a password, anyone who can reach the port can read and change everything", do)
	case o.redis.Has("bind"):
		o.addFinding(ccf.Warning, "bind", "unless the cluster has a password, clients on other hosts are refused, as in Redis's protected mode", do)
	}
}
