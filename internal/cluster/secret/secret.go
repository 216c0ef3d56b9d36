// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"fmt"
	"log/slog"
	"strings"
)

// Size is the size of a secret in bytes. It is too large for a brute-force search, so no slow hash
// is needed.
const Size = 32

// The purposes of derived keys. A purpose is never reused for something else.
const (
	forFingerprint = "lateral fingerprint v1"
	forMAC         = "lateral announce mac v1"
	forNames       = "lateral announce names v1"
	forAuthority   = "lateral authority v1"
)

// A Secret is one shared secret. In every format it prints as its fingerprint, so that no log
// line can reveal it.
type Secret struct{ key [Size]byte }

// New returns a fresh secret.
func New() Secret {
	var s Secret
	rand.Read(s.key[:]) // never fails: the program ends if the system has no randomness
	return s
}

// base32NoPad is the encoding of secrets in a file.
var base32NoPad = base32.StdEncoding.WithPadding(base32.NoPadding)

// Text returns the secret itself, in base32. Use it only to store the secret.
func (s Secret) Text() string { return strings.ToLower(base32NoPad.EncodeToString(s.key[:])) }

// derive returns a key of n bytes for a purpose.
func (s Secret) derive(purpose string, n int) []byte {
	b, err := hkdf.Key(sha256.New, s.key[:], nil, purpose, n)
	if err != nil { // fails only if n exceeds 255 times the hash size
		panic(err)
	}
	return b
}

// fingerprintSize is enough to distinguish the few secrets of one network.
const fingerprintSize = 4

// Fingerprint identifies the secret without revealing it: 8 hexadecimal digits.
func (s Secret) Fingerprint() string {
	return hex.EncodeToString(s.derive(forFingerprint, fingerprintSize))
}

// Format prints the fingerprint instead of the secret, for every verb.
func (s Secret) Format(f fmt.State, _ rune) { fmt.Fprint(f, "secret ", s.Fingerprint()) }

// LogValue prints the fingerprint in logs.
func (s Secret) LogValue() slog.Value { return slog.StringValue("secret " + s.Fingerprint()) }

// MarshalText prints the fingerprint in JSON.
func (s Secret) MarshalText() ([]byte, error) { return []byte("secret " + s.Fingerprint()), nil }
