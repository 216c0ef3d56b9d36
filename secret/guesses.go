// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"errors"
	"net/netip"
	"sync"
	"time"

	"lateral/internal/netconn"
)

// Limits of wrong passwords.
const (
	// maxWrong passwords per host may be tried in a window: enough for a client with a wrong
	// configuration to get an error, too few for a dictionary.
	maxWrong    = 10
	wrongWindow = time.Minute
	// maxGuessers hosts are remembered, some 100 KiB. If there are more in one window, it is a
	// distributed attack, and all other hosts have to wait.
	maxGuessers = 1024
)

// ErrGuesses is wrapped while no password of a host is checked, until the minute is over.
var ErrGuesses = errors.New("too many wrong passwords from this address")

// guesses counts the wrong passwords of the current window by host. The zero value is ready to
// use.
type guesses struct {
	mu    sync.Mutex // guards the fields below
	began time.Time
	wrong map[netip.Prefix]int
}

// allowed reports whether a host may try a password.
func (g *guesses) allowed(host netip.Prefix, now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.turnLocked(now)
	n, known := g.wrong[host]
	return n < maxWrong && (known || len(g.wrong) < maxGuessers)
}

// failed counts a wrong password.
func (g *guesses) failed(host netip.Prefix, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.turnLocked(now)
	if _, known := g.wrong[host]; known || len(g.wrong) < maxGuessers {
		g.wrong[host]++
	}
}

// turnLocked begins a new window if the last is over, or the clock was set back.
func (g *guesses) turnLocked(now time.Time) {
	if age := now.Sub(g.began); g.wrong == nil || age >= wrongWindow || age < 0 {
		g.began, g.wrong = now, map[netip.Prefix]int{}
	}
}

// networkOf returns the network for which the attempts of an address are counted: the address
// itself, or its 64-bit network, of which an IPv6 host can use all addresses. All clients of
// unix sockets count as one.
func networkOf(addr string) netip.Prefix {
	ip := netconn.IP(addr)
	bits := 64
	if ip.Is4() {
		bits = 32
	}
	p, _ := ip.Prefix(bits) // the address has that many bits
	return p
}
