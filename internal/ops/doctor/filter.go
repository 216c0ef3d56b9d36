// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// packetFilters are the packet filters of this machine that drop something.
type packetFilters struct {
	manager       string     // "firewalld" or "ufw", which write the rules of the others
	chains        []nftChain // of nftables, that may drop
	iptablesDrops bool       // iptables that are not nftables underneath, or are all that is there
	nftRuleset    string     // what nft -j list ruleset prints
	iptablesList  string     // what iptables -S prints
	unreadable    bool       // only root sees either
}

// A nftChain is one of nftables' that packets go through first.
type nftChain struct {
	Family string `json:"family"`
	Table  string `json:"table"`
	Name   string `json:"name"`
	Hook   string `json:"hook"` // input, output
	Type   string `json:"type"`
	Policy string `json:"policy"`
}

// findFilters looks at what could drop packets. False means that only root
// would see it.
func findFilters(ctx context.Context, root string) (packetFilters, bool) {
	var f packetFilters
	at := func(path string) string { return filepath.Join(root, path) }
	rules, errNft := commandOutput(ctx, "nft", "-j", "list", "ruleset")
	list, errTables := commandOutput(ctx, "iptables", "-S")
	f.nftRuleset, f.iptablesList = rules, list
	f.unreadable = errNft != nil && errTables != nil && !(errors.Is(errNft, exec.ErrNotFound) && errors.Is(errTables, exec.ErrNotFound))
	if _, err := os.Stat(at("run/firewalld.pid")); err == nil {
		f.manager = "firewalld"
		return f, true
	}
	if text, err := os.ReadFile(at("etc/ufw/ufw.conf")); err == nil && strings.Contains("\n"+string(text), "\nENABLED=yes") {
		f.manager = "ufw"
		return f, true
	}
	f.chains = droppingChains(rules)
	// iptables that write into nftables show there too, as "ip filter INPUT".
	f.iptablesDrops = errTables == nil && (strings.Contains(list, "-j DROP") || strings.Contains(list, "-j REJECT") || strings.Contains(list, "PUT DROP"))
	return f, !f.unreadable
}

// mayBlock reports whether something may drop what comes in (input) or leaves
// (output).
func (f packetFilters) mayBlock(hook string) bool {
	name := strings.ToUpper(hook)
	tables := f.iptablesDrops && (strings.Contains(f.iptablesList, "-A "+name+" ") || strings.Contains(f.iptablesList, "-P "+name+" DROP"))
	return f.manager != "" || tables || slices.ContainsFunc(f.chains, func(c nftChain) bool { return c.Hook == hook })
}

// droppingChains returns the base chains of a ruleset, as nft -j lists it, in whose
// table something is dropped.
func droppingChains(ruleset string) (out []nftChain) {
	objects := nftObjects(ruleset)
	drops := map[string]bool{}
	for _, n := range objects {
		if n.Rule != nil && (hasExpr(n.Rule.Expr, "drop") || hasExpr(n.Rule.Expr, "reject")) {
			drops[n.Rule.Family+" "+n.Rule.Table] = true
		}
	}
	for _, n := range objects {
		if c := n.Chain; c != nil && c.Type == "filter" && c.Hook != "" && (c.Policy == "drop" || drops[c.Family+" "+c.Table]) {
			out = append(out, *c)
		}
	}
	return out
}

// A allowRule is what a packet filter is to let through, and no more than that: a port that is
// opened to members stays closed to all others.
type allowRule struct {
	dev   string       // the interface; "" is any
	from  netip.Prefix // the source; zero is any
	to    netip.Addr   // a group or a member; zero is any address of this host
	proto string       // udp, tcp
	port  uint16
	out   bool // what leaves, not what comes in
}

// allowCommands returns the commands that let it through, in the words of the packet
// filters that this machine has.
func (f packetFilters) allowCommands(t allowRule) (commands []string) {
	switch f.manager {
	case "firewalld":
		if t.out {
			return nil // its zones are about what comes in; what keeps this back is a policy or a direct rule
		}
		zone := ""
		if t.dev != "" {
			zone = fmt.Sprintf("--zone=\"$(firewall-cmd --get-zone-of-interface=%s)\" ", t.dev)
		}
		return []string{fmt.Sprintf("firewall-cmd %s--add-rich-rule='%s'", zone, t.firewalldRule()), fmt.Sprintf("firewall-cmd --permanent %s--add-rich-rule='%s'", zone, t.firewalldRule())}
	case "ufw":
		words := []string{"ufw allow", map[bool]string{false: "in", true: "out"}[t.out]}
		if t.dev != "" {
			words = append(words, "on", t.dev)
		}
		if t.from.IsValid() {
			words = append(words, "from", t.from.String())
		}
		to := "any"
		if t.to.IsValid() {
			to = t.to.WithZone("").String()
		}
		return []string{strings.Join(append(words, fmt.Sprintf("to %s port %d proto %s", to, t.port, t.proto)), " ")}
	}
	for _, c := range f.chains {
		ofTables := f.iptablesDrops && c.Table == "filter" && c.Name == strings.ToUpper(t.hook()) // iptables that are nftables underneath
		if c.Hook == t.hook() && t.matchesFamily(c.Family) && !ofTables {
			commands = append(commands, t.nftCommand(c))
		}
	}
	if f.iptablesDrops || len(commands) == 0 {
		commands = append(commands, t.iptablesCommand())
	}
	return commands
}

func (t allowRule) hook() string {
	if t.out {
		return "output"
	}
	return "input"
}

func (t allowRule) isIPv6() bool { return t.to.Is6() || t.from.Addr().Is6() }

// matchesFamily reports whether chains of a family see such packets.
func (t allowRule) matchesFamily(family string) bool {
	switch {
	case family == "inet":
		return true
	case t.isIPv6():
		return family == "ip6"
	}
	return family == "ip"
}

// firewalldRule is a rule in firewalld's language.
func (t allowRule) firewalldRule() string {
	family := "ipv4"
	if t.isIPv6() {
		family = "ipv6"
	}
	words := []string{fmt.Sprintf(`rule family="%s"`, family)}
	if t.from.IsValid() {
		words = append(words, fmt.Sprintf(`source address="%s"`, t.from))
	}
	if t.to.IsValid() {
		words = append(words, fmt.Sprintf(`destination address="%s"`, t.to.WithZone("")))
	}
	return strings.Join(append(words, fmt.Sprintf(`port port="%d" protocol="%s" accept`, t.port, t.proto)), " ")
}

func (t allowRule) nftCommand(c nftChain) string {
	words := []string{"nft insert rule", c.Family, c.Table, c.Name}
	if t.dev != "" {
		words = append(words, map[bool]string{false: "iifname", true: "oifname"}[t.out], t.dev)
	}
	ip := "ip"
	if t.isIPv6() {
		ip = "ip6"
	}
	if t.from.IsValid() {
		words = append(words, ip, "saddr", t.from.String())
	}
	if t.to.IsValid() {
		words = append(words, ip, "daddr", t.to.WithZone("").String())
	}
	return strings.Join(append(words, t.proto, "dport", fmt.Sprint(t.port), "accept"), " ")
}

func (t allowRule) iptablesCommand() string {
	words := []string{iptablesProgram(t.to), "-I", strings.ToUpper(t.hook())}
	if t.from.IsValid() {
		words[0] = iptablesProgram(t.from.Addr())
	}
	if t.dev != "" {
		words = append(words, map[bool]string{false: "-i", true: "-o"}[t.out], t.dev)
	}
	if t.from.IsValid() {
		words = append(words, "-s", t.from.String())
	}
	if t.to.IsValid() {
		words = append(words, "-d", t.to.WithZone("").String())
	}
	return strings.Join(append(words, "-p", t.proto, "--dport", fmt.Sprint(t.port), "-j ACCEPT"), " ")
}

// iptablesProgram is the program that keeps the packet filter of an address family.
func iptablesProgram(g netip.Addr) string {
	if g.Is6() {
		return "ip6tables"
	}
	return "iptables"
}
