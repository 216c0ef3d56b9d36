// SPDX-License-Identifier: Apache-2.0

// Package secret authenticates the nodes of a cluster to each other. It reads the cluster's shared
// secret from a file, and derives the keys that protect discovery announcements and authenticate
// both ends of a link. It also checks the passwords of API clients.
//
// # The file
//
// A secret is 256 random bits. The file has one secret per line, as 52 characters of base32 (RFC
// 4648, lower case, no padding) or 64 hexadecimal digits. Lines that are empty or begin with # are
// skipped:
//
//	# Cluster secret of Lateral, made 2026-11-22, fingerprint 4e0b2a91.
//	k5hx3b6q… (52 characters)
//
// All secrets in the file are valid at the same time, and the first is used for sending. This
// allows a secret to be replaced while the cluster runs (docs/reference/security.md). The file must
// belong to the process's user or to root, and no other user may be able to read it.
//
// # Derived keys
//
// Each purpose has its own key, derived with HKDF-SHA256 (RFC 5869). The purpose is the info
// parameter. There is no salt, because the secret has full entropy.
//
//	"lateral fingerprint v1"     4 bytes, identifies a secret in messages and packets
//	"lateral announce mac v1"    32 bytes, HMAC-SHA256
//	"lateral announce names v1"  32 bytes, AES-256 in counter mode
//	"lateral authority v1"       32 bytes, seed of an Ed25519 key: the authority
//
// # Sealed announcements
//
// [Ring.Seal] encrypts a packet and then authenticates it. Numbers are big-endian:
//
//	offset size
//	 0     4    fingerprint of the secret
//	 4     8    time of sending, milliseconds since 1970
//	12    16    nonce, random: also the first counter block
//	28          what is sealed, encrypted
//	end   32    HMAC-SHA256 of all before it
//
// A packet is accepted only within MaxAge of its timestamp, and only once per network interface.
// The limit is per interface because a packet that is sent on two interfaces may be received on
// both.
//
// # Links
//
// Each process generates a key that never leaves it, and signs a certificate for that key with the
// authority, a certificate authority derived from the secret. The certificate does not expire, so
// checking it needs no clock. It contains no names, because any host that connects can read it.
//
// Links use TLS 1.3 only. Both sides present such a certificate and verify the other's. The dialing
// side sends the fingerprint of its secret in the clear, as the server name. A listener with
// several secrets can thus answer with the same one, and a listener without that secret can report
// the reason. TLS sessions are not resumed, so each link is authenticated anew.
//
// # APIs
//
// A [Door] checks the tokens and passwords of clients of the HTTP and RESP APIs. It does not
// depend on the cluster's secret.
//
// # Limits of protection
//
// Any party that has the secret is a member, and can do everything that members can. Announcements
// have no forward secrecy: recorded packets can be decrypted later with the secret. The sizes and
// timing of packets are visible.
//
// # Reading the source
//
//   - secret.go defines a secret and its derived keys.
//   - ring.go holds the valid secrets and reloads their file.
//   - seal.go encrypts announcements and detects replays.
//   - tls.go authenticates links, with certificates from authority.go.
//   - door.go checks the passwords of API clients.
package secret
