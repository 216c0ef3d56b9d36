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

// packetFilters describes those of this machine's packet filters that can drop packets.
type packetFilters struct {
	manager       string     // "firewalld" or "ufw" if such a front end manages the rules
	chains        []nftChain // the nftables base chains that may drop packets
	iptablesDrops bool       // iptables, with either back end, lists a rule or policy that drops
	nftRuleset    string     // the output of nft -j list ruleset
	iptablesList  string     // the output of iptables -S
	ip6tablesList string     // the output of ip6tables -S
	unreadable    bool       // neither program could list its rules, which needs root
}

// An nftChain is a chain as nft -j lists it. A chain with a Hook is a base chain, where packets
// enter the table.
type nftChain struct {
	Family string `json:"family"`
	Table  string `json:"table"`
	Name   string `json:"name"`
	Hook   string `json:"hook"` // input, output
	Type   string `json:"type"`
	Policy string `json:"policy"`
}

// findFilters detects the packet filters of the machine, looking for their files below root. It
// returns false if there is no known front end and the rules cannot be read, which needs root
// privileges.
func findFilters(ctx context.Context, root string) (packetFilters, bool) {
	var f packetFilters
	at := func(path string) string { return filepath.Join(root, path) }
	rules, errNft := commandOutput(ctx, "nft", "-j", "list", "ruleset")
	list, errTables := commandOutput(ctx, "iptables", "-S")
	f.nftRuleset, f.iptablesList = rules, list
	f.ip6tablesList, _ = commandOutput(ctx, "ip6tables", "-S") // a machine without IPv6 may lack the program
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
	// Check iptables too. If it uses the nftables back end, its rules also appear in the nft
	// ruleset, as "ip filter INPUT"; allowCommands avoids changing that chain twice.
	f.iptablesDrops = errTables == nil && hasDropRule(list)
	return f, !f.unreadable
}

// hasDropRule reports whether the output of iptables -S or ip6tables -S has a rule or policy that drops.
func hasDropRule(list string) bool {
	return strings.Contains(list, "-j DROP") || strings.Contains(list, "-j REJECT") || strings.Contains(list, "PUT DROP")
}

// forFamily returns the filters as they apply to packets of one IP version. For IPv6, the rules of
// ip6tables take the place of those of iptables.
func (f packetFilters) forFamily(ipv6 bool) packetFilters {
	if ipv6 {
		f.iptablesList, f.iptablesDrops = f.ip6tablesList, hasDropRule(f.ip6tablesList)
	}
	return f
}

// mayBlock reports whether a filter may drop packets at hook, which is "input" or "output".
func (f packetFilters) mayBlock(hook string) bool {
	name := strings.ToUpper(hook)
	tables := f.iptablesDrops && (strings.Contains(f.iptablesList, "-A "+name+" ") || strings.Contains(f.iptablesList, "-P "+name+" DROP"))
	return f.manager != "" || tables || slices.ContainsFunc(f.chains, func(c nftChain) bool { return c.Hook == hook })
}

// droppingChains returns the base filter chains in ruleset (the output of nft -j) that may drop
// packets: either their policy is drop, or a rule in their table drops or rejects.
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

// An allowRule describes traffic that a packet filter should accept. It is as narrow as possible,
// so that a port that is opened for members stays closed to everything else.
type allowRule struct {
	dev      string       // the interface; "" matches any
	from     netip.Prefix // the source network; zero matches any
	to       netip.Addr   // the destination, a group or a member; zero matches any
	proto    string       // udp, tcp
	port     uint16
	lastPort uint16 // the end of a range that begins at port; 0 for a single port
	out      bool   // the rule is for outgoing instead of incoming packets
}

// allowCommands returns the shell commands that add t to the packet filters that this machine uses.
func (f packetFilters) allowCommands(t allowRule) (commands []string) {
	switch f.manager {
	case "firewalld":
		if t.out {
			// firewalld's zones cover only incoming traffic. Outgoing traffic can be blocked only
			// by a policy or a direct rule, which a rule in a zone would not override.
			return nil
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
		return []string{strings.Join(append(words, fmt.Sprintf("to %s port %s proto %s", to, t.ports(":"), t.proto)), " ")}
	}
	f = f.forFamily(t.isIPv6())
	// Without a front end, every chain that may drop the packet needs its own rule.
	for _, c := range f.chains {
		// Skip a chain that iptables maintains through its nftables back end. It gets an iptables
		// command below.
		ofTables := f.iptablesDrops && c.Table == "filter" && c.Name == strings.ToUpper(t.hook())
		if c.Hook == t.hook() && t.matchesFamily(c.Family) && !ofTables {
			commands = append(commands, t.nftCommand(c))
		}
	}
	if f.iptablesDrops || len(commands) == 0 {
		commands = append(commands, t.iptablesCommand())
	}
	return commands
}

// ports formats the port, or the range with the separator that a firewall expects.
func (t allowRule) ports(separator string) string {
	if t.lastPort == 0 {
		return fmt.Sprint(t.port)
	}
	return fmt.Sprint(t.port, separator, t.lastPort)
}

func (t allowRule) hook() string {
	if t.out {
		return "output"
	}
	return "input"
}

func (t allowRule) isIPv6() bool { return t.to.Is6() || t.from.Addr().Is6() }

// matchesFamily reports whether chains of the given nftables address family see the packets of t.
func (t allowRule) matchesFamily(family string) bool {
	switch {
	case family == "inet":
		return true
	case t.isIPv6():
		return family == "ip6"
	}
	return family == "ip"
}

// firewalldRule formats t as a firewalld rich rule.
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
	return strings.Join(append(words, fmt.Sprintf(`port port="%s" protocol="%s" accept`, t.ports("-"), t.proto)), " ")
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
	return strings.Join(append(words, t.proto, "dport", t.ports("-"), "accept"), " ")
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
	return strings.Join(append(words, "-p", t.proto, "--dport", t.ports(":"), "-j ACCEPT"), " ")
}

// iptablesProgram returns iptables or ip6tables, whichever handles the address family of g.
func iptablesProgram(g netip.Addr) string {
	if g.Is6() {
		return "ip6tables"
	}
	return "iptables"
}
