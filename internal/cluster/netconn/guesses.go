// SPDX-License-Identifier: Apache-2.0

package netconn

import (
	"crypto/sha256"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Limits of wrong passwords.
const (
	// MaxGuesses different passwords per host may be wrong in a GuessWindow, which is too few for a dictionary.
	MaxGuesses  = 10
	GuessWindow = time.Minute
	// MaxGuessers hosts are remembered. If there are more in one window, it is a distributed attack, and all
	// other hosts have to wait.
	MaxGuessers = 1024
)

// Guesses has the wrong passwords of the current window by host. A repetition is no further guess, so a program
// with an old password locks out no other on its host. The zero value is ready to use.
type Guesses struct {
	mu    sync.Mutex // guards the fields below
	began time.Time
	wrong map[netip.Prefix][][sha256.Size]byte
}

// Try records the hash of a password from an address, and reports whether that may learn if it is right.
func (g *Guesses) Try(addr string, sum [sha256.Size]byte, right bool, now time.Time) (answered bool) {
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

// networkOf returns the network for which the attempts of an address are counted: the address
// itself, or its 64-bit network, of which an IPv6 host can use all addresses. All clients of
// unix sockets count as one.
func networkOf(addr string) netip.Prefix {
	ip := IP(addr)
	bits := 64
	if ip.Is4() {
		bits = 32
	}
	p, _ := ip.Prefix(bits) // the address has that many bits
	return p
}
