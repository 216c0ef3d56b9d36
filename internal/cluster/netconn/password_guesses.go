// SPDX-License-Identifier: Apache-2.0

package netconn

import (
	"crypto/sha256"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Limits on password guessing.
const (
	// MaxGuesses is how many different wrong passwords a host may try per GuessWindow, which is too
	// few for a dictionary attack.
	MaxGuesses  = 10
	GuessWindow = time.Minute
	// MaxGuessers is how many hosts with wrong passwords are tracked per window. More are treated
	// as a distributed attack, and all other hosts must then wait for the next window.
	MaxGuessers = 1024
)

// PasswordGuesses limits password guessing, by recording each host's wrong passwords in the current window.
// Repeating the same wrong password counts only once, so a program with an outdated password does
// not lock out other programs on its host. The zero value is ready to use.
type PasswordGuesses struct {
	mu    sync.Mutex // guards the fields below
	began time.Time
	wrong map[netip.Prefix][][sha256.Size]byte
}

// Try records a login attempt from addr, with the hash of the password and whether it was right. It
// returns false if the host is over its limit, in which case the client must not learn whether the
// password was right.
func (g *PasswordGuesses) Try(addr string, sum [sha256.Size]byte, right bool, now time.Time) (answered bool) {
	host := networkOf(addr)
	g.mu.Lock()
	defer g.mu.Unlock()
	if age := now.Sub(g.began); g.wrong == nil || age >= GuessWindow || age < 0 {
		g.began, g.wrong = now, map[netip.Prefix][][sha256.Size]byte{}
	}
	tried, known := g.wrong[host]
	if len(tried) >= MaxGuesses || (!known && len(g.wrong) >= MaxGuessers) {
		return false
	}
	if !right && !slices.Contains(tried, sum) {
		g.wrong[host] = append(tried, sum)
	}
	return true
}

// networkOf returns the prefix under which attempts from addr are counted. For IPv4 that is the
// address itself. For IPv6 it is the /64 network, because one host can use all of its addresses.
// All Unix socket clients share one prefix.
func networkOf(addr string) netip.Prefix {
	ip := IP(addr)
	bits := 64
	if ip.Is4() {
		bits = 32
	}
	p, _ := ip.Prefix(bits) // cannot fail, since bits suits the address family
	return p
}
