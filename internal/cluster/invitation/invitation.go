// SPDX-License-Identifier: Apache-2.0

// Package invitation creates and parses the string with which a host joins a cluster:
//
//	lateral://NAME:SECRET@HOST:PORT,HOST:PORT
//
// An invitation contains the cluster's name, its secret, and addresses of its hosts. Without
// addresses, the nodes find each other only by multicast. An invitation must be kept as private as
// the secret, and is valid for as long as the secret is.
package invitation

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"

	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/secret"
)

const (
	scheme = "lateral://"

	// DefaultPort is the TCP port of the built-in endpoint.
	DefaultPort = 7462
	// MaxAddresses bounds the addresses of an invitation.
	MaxAddresses = 16

	maxText = 16 << 10 // limits the input in which Parse looks for an invitation
	maxName = 128      // the longest cluster name that an announcement can carry
)

// An Invitation is all that a node needs to join a cluster.
type Invitation struct {
	Cluster   string
	Secret    secret.Secret
	Addresses []string // host:port
}

// ErrNone reports that a text contains nothing that looks like an invitation.
var ErrNone = errors.New("there is no invitation, which begins with " + scheme)

// New returns an invitation with a newly generated secret. If cluster is empty, it also generates a
// name.
func New(cluster string, addresses []string) Invitation {
	if cluster == "" {
		cluster = "cluster-" + strings.ToLower(rand.Text()[:8])
	}
	return Invitation{Cluster: cluster, Secret: secret.New(), Addresses: addresses}
}

// Text returns the invitation as a string, including the secret.
func (v Invitation) Text() string {
	text := scheme + url.QueryEscape(v.Cluster) + ":" + v.Secret.Text() + "@"
	if len(v.Addresses) == 0 {
		return text + multicast
	}
	return text + strings.Join(v.Addresses, ",")
}

// multicast replaces an empty address list, so that a truncated invitation is not mistaken for an
// invitation without addresses.
const multicast = "multicast"

var invitationPattern = regexp.MustCompile(`(?i)` + scheme + `([^\s'"\x60]*)`)

// Parse finds the invitation in a text, which may be the whole line that lateral invite has
// printed, in any encoding. Errors never quote the secret.
func Parse(text string) (Invitation, error) {
	if len(text) > maxText {
		return Invitation{}, fmt.Errorf("%w: the text has more than %d bytes", ErrNone, maxText)
	}
	found := invitationPattern.FindStringSubmatch(string(textfmt.Decode([]byte(text))))
	if found == nil {
		return Invitation{}, ErrNone
	}
	credentials, addresses, _ := strings.Cut(textfmt.Trim(found[1]), "@")
	name, key, _ := strings.Cut(credentials, ":")
	if addresses == "" {
		return Invitation{}, errors.New("the invitation is truncated; copy it as one line")
	}
	cluster, err := url.QueryUnescape(name)
	if err != nil || CheckName(cluster) != nil {
		return Invitation{}, errors.New("the name in the invitation is damaged; copy it again")
	}
	secrets, err := secret.Parse([]byte(key))
	if err != nil {
		return Invitation{}, errors.New("the secret in the invitation is damaged; copy it again")
	}
	v := Invitation{Cluster: cluster, Secret: secrets[0]}
	if addresses == multicast {
		return v, nil
	}
	v.Addresses, err = Addresses(strings.Split(addresses, ","), 0)
	if err != nil {
		return Invitation{}, fmt.Errorf("the invitation is damaged or truncated: %w", err)
	}
	return v, nil
}

// Read parses a command-line argument that is either an invitation or @FILE.
func Read(argument string) (Invitation, error) {
	path, isFile := strings.CutPrefix(argument, "@")
	if !isFile {
		return Parse(argument)
	}
	f, err := os.Open(path)
	if err != nil {
		return Invitation{}, err
	}
	defer f.Close()
	v, err := From(f)
	if err != nil {
		return v, fmt.Errorf("%s: %w", path, err)
	}
	return v, nil
}

// From reads r and parses the invitation in it.
func From(r io.Reader) (Invitation, error) {
	text, err := io.ReadAll(io.LimitReader(r, maxText+1))
	if err != nil {
		return Invitation{}, err
	}
	return Parse(string(text))
}

// validName matches the allowed cluster names. A name must mean the same in a cache.ccf as in an
// invitation, so it may contain no escapes, variables, quotes or comments.
var validName = regexp.MustCompile(`^[\w.+/:@-]+( [\w.+/:@-]+)*$`)

// CheckName returns an error for a cluster name that an invitation cannot carry.
func CheckName(name string) error {
	if len(name) > maxName || !validName.MatchString(name) {
		return fmt.Errorf("the cluster name %.40q is not made of 1 to %d ASCII letters, digits, blanks and - _ . + / : @", name, maxName)
	}
	return nil
}

var hostName = regexp.MustCompile(`^\w([\w.-]{0,251}\w)?\.?$`)

// Addresses validates list and normalizes each entry to host:port. An entry without a port gets
// defaultPort, or is an error if defaultPort is 0.
func Addresses(list []string, defaultPort int) ([]string, error) {
	if len(list) > MaxAddresses {
		return nil, fmt.Errorf("there are more than %d addresses", MaxAddresses)
	}
	var out []string
	for _, entry := range list {
		entry = strings.TrimSpace(entry)
		host, portText, err := net.SplitHostPort(entry)
		if err != nil {
			host, portText = strings.Trim(entry, "[]"), strconv.Itoa(defaultPort)
		}
		number, err := strconv.ParseUint(portText, 10, 16)
		if err != nil || number == 0 || !isHost(host) {
			return nil, fmt.Errorf("%.30q is not HOST:PORT", entry)
		}
		out = append(out, net.JoinHostPort(host, strconv.FormatUint(number, 10)))
	}
	return out, nil
}

func isHost(text string) bool {
	ip, err := netip.ParseAddr(text)
	if err != nil {
		return hostName.MatchString(text)
	}
	return ip.Zone() == "" && !ip.IsUnspecified() && !ip.IsMulticast()
}

// A Setting is an attribute of an endpoint in a cache.ccf.
type Setting struct{ Key, Value string }

// Peers returns the settings with which a node finds the cluster. Host names are also listed in
// DnsPeers, so that they are resolved repeatedly: a name may refer to several nodes, and to
// different nodes over time.
func (v Invitation) Peers() (list []Setting) {
	var literal, names []string
	for _, address := range v.Addresses {
		if _, err := netip.ParseAddrPort(address); err == nil {
			literal = append(literal, address)
		} else {
			names = append(names, address)
		}
	}
	if len(v.Addresses) > 0 {
		list = append(list, Setting{"InvitedBy", strings.Join(append(literal, names...), ",")})
	}
	if len(names) > 0 {
		list = append(list, Setting{"DnsPeers", strings.Join(names, ",")})
	}
	return list
}

// A Role holds the options that make a host differ from an ordinary host.
type Role struct {
	Witness, Light, Ephemeral bool
}

// Settings returns the role's settings that differ from the defaults.
func (r Role) Settings() (list []Setting) {
	if r.Witness {
		list = append(list, Setting{"Witness", "true"})
	}
	if r.Light {
		list = append(list, Setting{"Light", "true"})
	}
	if r.Ephemeral {
		list = append(list, Setting{"Ephemeral", "true"})
	}
	return list
}

// Port returns the port of the first address, or DefaultPort if there is none. A joining node
// listens on the same port, so that one firewall rule fits all hosts.
func (v Invitation) Port() int {
	if len(v.Addresses) == 0 {
		return DefaultPort
	}
	_, text, _ := net.SplitHostPort(v.Addresses[0])
	port, _ := strconv.Atoi(text)
	return port
}

// Regions is the region configuration of a host that has no cache.ccf of its own.
const Regions = `jcs.default.cacheattributes.Mode=ordered
jcs.default.cacheattributes.Persist=true
`

// Endpoint is the prefix of the built-in endpoint's ccf keys.
const Endpoint = "jcs.auxiliary.LTCP.attributes."

// Overrides returns the ccf keys and values that make the built-in endpoint join the cluster.
func (v Invitation) Overrides() map[string]string {
	keys := map[string]string{Endpoint + "ClusterName": v.Cluster, Endpoint + "ClusterSecret": v.Secret.Text()}
	for _, s := range v.Peers() {
		keys[Endpoint+s.Key] = s.Value
	}
	if port := v.Port(); port != DefaultPort {
		keys[Endpoint+"TcpListenerPort"] = strconv.Itoa(port)
	}
	return keys
}
