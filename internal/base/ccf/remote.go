// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/cache"
)

// maxRemotes bounds the servers that a remote tier lists.
const maxRemotes = 100

// readRemote builds a Remote from its attributes and validates them.
func (r *reader) readRemote(b *block) *Remote {
	const s = scopeValkey
	c := &Remote{MasterName: b.text(s, "MasterName"), GetOnly: b.bool(s, "GetOnly"), WriteThrough: b.bool(s, "WriteThrough"), GetTimeout: b.time(s, "GetTimeoutMillis"),
		ZombieQueueMaxSize: b.num(s, "ZombieQueueMaxSize"), UserName: b.text(s, "UserName"), UseTLS: b.bool(s, "UseTLS"), Database: b.num(s, "Database"), KeyPrefix: b.text(s, "KeyPrefix"),
		MaxValueBytes: valueOf[int64](b, s, "MaxValueBytes"), MaxQueuedBytes: valueOf[int64](b, s, "MaxQueuedBytes"),
		HeartbeatInterval: b.time(s, "HeartbeatInterval"), LinkTimeout: b.time(s, "LinkTimeout"), DrainTimeout: b.time(s, "DrainTimeout"), Where: map[string]Pos{}}
	for k, st := range b.set {
		c.Where[k.name()] = st.pos
	}
	for name, to := range map[string]*string{"PasswordFile": &c.PasswordFile, "SentinelPasswordFile": &c.SentinelPasswordFile, "CAFile": &c.CAFile, "CertFile": &c.CertFile, "KeyFile": &c.KeyFile} {
		*to = r.path(b, s, name)
	}
	say := r.reporter(b, s)
	r.remoteServers(b, c, say)
	if c.CAFile+c.CertFile+c.KeyFile != "" {
		c.UseTLS = true
	}
	if (c.CertFile == "") != (c.KeyFile == "") {
		say(Error, "CertFile", "only one of CertFile and KeyFile", "a client certificate needs both", "set both keys, or neither")
	}
	if c.KeyPrefix == "" || len(c.KeyPrefix) > 64 || strings.Trim(c.KeyPrefix, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") != "" {
		say(Error, "KeyPrefix", quote(c.KeyPrefix), "keys are PREFIX:REGION:KEY, which must be unambiguous", "write 1 to 64 letters, digits, dots, dashes or underscores")
	}
	if c.Database < 0 || c.Database > 1<<15 {
		say(Error, "Database", fmt.Sprint(c.Database), "it is out of range", "write 0, and choose a KeyPrefix")
	}
	r.remoteTimes(c, say)
	if c.ZombieQueueMaxSize < 1 {
		say(Warning, "ZombieQueueMaxSize", fmt.Sprint(c.ZombieQueueMaxSize), "the write queue needs at least one slot, so 1 is used", "write 50000, the default")
		c.ZombieQueueMaxSize = 1
	}
	// A backing tier holds all keys, so every write must reach it.
	c.Backing = b.bool(s, "Backing")
	c.WriteThrough = c.WriteThrough || c.Backing
	if c.Backing && c.GetOnly {
		say(Error, "GetOnly", "GetOnly with Backing", "keys that leave memory would be lost", "remove GetOnly, or write Backing=false")
	}
	if c.WriteThrough && c.GetOnly {
		say(Warning, "WriteThrough", "WriteThrough with GetOnly", "nothing is written", "remove one of the two lines")
		c.WriteThrough = false
	}
	// Record the corrected values, so that Effective shows them.
	for name, v := range map[string]any{"UseTLS": c.UseTLS, "WriteThrough": c.WriteThrough, "GetTimeoutMillis": c.GetTimeout,
		"LinkTimeout": c.LinkTimeout, "ZombieQueueMaxSize": int64(c.ZombieQueueMaxSize)} {
		b.adjust(s, name, v)
	}
	return c
}

func (r *reader) remoteServers(b *block, c *Remote, say reporter) {
	list := b.list(scopeValkey, "FailoverServers")
	if len(list) > maxRemotes {
		say(Error, "FailoverServers", fmt.Sprintf("%d servers", len(list)), "some nodes of a Cluster are enough: the rest are discovered", "list a few")
		list = nil
	}
	beyond := ""
	for _, text := range list {
		host, port, err := net.SplitHostPort(text)
		n, perr := strconv.ParseUint(port, 10, 16)
		if err != nil || perr != nil || n == 0 || host == "" {
			say(Error, "FailoverServers", quote(text), "it is not host:port", "write an address such as 10.0.0.5:6379")
			continue
		}
		c.Servers = append(c.Servers, text)
		if a, err := netip.ParseAddr(host); host != "localhost" && (err != nil || !a.IsLoopback()) {
			beyond = text
		}
	}
	if len(list) == 0 {
		say(Error, "FailoverServers", "missing", "the remote tier needs a server", "add "+b.prefix+".FailoverServers=host:6379")
	}
	if beyond != "" && !c.UseTLS && c.CAFile+c.CertFile == "" {
		what := "traffic can be read and changed in transit"
		if b.text(scopeValkey, "PasswordFile") != "" {
			what += ", including the password"
		}
		say(Warning, "UseTLS", "no TLS with "+printable(beyond), what, "add "+b.prefix+".UseTLS=true, if the server supports it")
	}
}

func (r *reader) remoteTimes(c *Remote, say reporter) {
	if c.GetTimeout <= 0 {
		say(Warning, "GetTimeoutMillis", c.GetTimeout.String(), "a get would wait for a dead server forever; 1s is used", "write a time in milliseconds")
		c.GetTimeout = time.Second
	}
	if c.HeartbeatInterval*2 > c.LinkTimeout {
		say(Warning, "LinkTimeout", c.LinkTimeout.String()+" with a HeartbeatInterval of "+c.HeartbeatInterval.String(), "one late heartbeat would close the connection; twice the interval is used", "write a longer timeout")
		c.LinkTimeout = 2 * c.HeartbeatInterval
	}
}

// checkRemotes rejects a strict region with a remote tier. Leases do not cover the server's data,
// so removed values could still be served.
func (r *reader) checkRemotes() {
	for _, g := range append([]Region{r.c.Default}, r.c.Regions...) {
		for _, name := range g.Auxiliaries {
			a, _ := r.c.Auxiliary(name)
			if a.Remote == nil || !g.Strict {
				continue
			}
			r.fs.add(Error, g.Where, "jcs.region."+g.Name, "Strict=true with "+printable(name)+", a remote tier", "leases do not cover the server's data, so other nodes could read a value after its removal", "remove either Strict or the remote tier")
		}
	}
}

// builtinRemoteName is the name of the built-in backing tier, which needs only FailoverServers and
// no factory class.
const builtinRemoteName = "VC"

// findBuiltinRemote sets remoteLine if the files configure the built-in backing tier.
func (r *reader) findBuiltinRemote() {
	const head = "jcs.auxiliary." + builtinRemoteName
	l := r.groups[head+".attributes"]
	if l == nil || l.class != nil || r.files.has(head) || !r.anyMode {
		return
	}
	for _, e := range l.lines {
		if strings.EqualFold(classifyKey(e.key).attr, "FailoverServers") {
			r.remoteLine = e
		}
	}
}

// withBuiltinRemote adds the built-in backing tier to an ordered region's auxiliaries, unless some
// region lists the tier explicitly.
func (r *reader) withBuiltinRemote(b *block, auxiliaries []string) []string {
	if r.remoteLine.key == "" || b.text(scopeCache, "Mode") != ModeOrdered || r.isListed(builtinRemoteName) {
		return auxiliaries
	}
	return append(auxiliaries, builtinRemoteName)
}

// backingTimeout is the default read timeout of the built-in backing tier. It is long enough to
// transfer the largest value.
const backingTimeout = 5 * time.Second

// builtinRemote reads the attributes of the built-in backing tier.
func (r *reader) builtinRemote() {
	b := r.builtinBlock(builtinRemoteName, r.remoteLine.pos, valkeyTierFactory.scopes...)
	b.byDefault(scopeValkey, "Backing", true)
	b.byDefault(scopeValkey, "GetTimeoutMillis", backingTimeout)
	r.c.blocks = append(r.c.blocks, b)
	r.c.Auxiliaries = append(r.c.Auxiliaries, Auxiliary{Name: builtinRemoteName, Kind: cache.RemoteTier, Generation: r.gen.String(),
		Factory: valkeyFactory, Where: b.pos, Remote: r.readRemote(b)})
}
