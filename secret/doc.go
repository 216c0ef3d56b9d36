// SPDX-License-Identifier: Apache-2.0

// Package secret reads the cluster's shared secret from a file, and derives from it the keys that
// seal announcements and authenticate both ends of a link.
//
// # The file
//
// A secret is 256 random bits. The file has one in each line, as 52 characters of base32 (RFC
// 4648, lower case, no padding) or 64 of hexadecimal; lines that are empty or begin with # are
// skipped:
//
//	# Cluster secret of Lateral, made 2026-11-22, fingerprint 4e0b2a91.
//	k5hx3b6q… (52 characters)
//
// All secrets of a file are valid at once; the first one is used for sending. So a secret can be
// replaced while the cluster runs (docs/reference/security.md). The file must belong to the process's user
// or to root, and no other user may read it.
//
// # Derived keys
//
// Every use has its own key, by HKDF-SHA256 (RFC 5869) with the purpose as info and no salt: the
// secret has full entropy.
//
//	"lateral fingerprint v1"     4 bytes, identifies a secret in messages and packets
//	"lateral announce mac v1"    32 bytes, HMAC-SHA256
//	"lateral announce names v1"  32 bytes, AES-256 in counter mode
//	"lateral authority v1"       32 bytes, seed of an Ed25519 key: the authority
//
// # Sealed announcements
//
// Seal encrypts, then authenticates (numbers are big-endian):
//
//	offset size
//	 0     4    fingerprint of the secret
//	 4     8    time of sending, milliseconds since 1970
//	12    16    nonce, random: also the first counter block
//	28          what is sealed, encrypted
//	end   32    HMAC-SHA256 of all before it
//
// A packet is accepted within MaxAge of its time, and once on each interface: one that is sent on
// two interfaces may be received on both.
//
// # Links
//
// The authority signs a certificate for each process, for a key that never leaves the process,
// which needs no clock. It contains no names, as any host that connects can read it. Links
// are TLS 1.3 only; both sides present such a certificate and check the other's. The dialler sends
// the fingerprint of its secret in the clear (as server name), so that a listener with several
// secrets answers with the same one, and one without it can report the reason. Sessions are not
// resumed: each link is authenticated again.
//
// # APIs
//
// A Door checks the tokens and passwords of clients of the HTTP and RESP APIs; a Certificate is
// what their listeners present. Neither depends on the secret.
//
// # Not protected against
//
// A party that has the secret is a member, and may do all that members may. Announcements have
// no forward secrecy: recorded ones can be decrypted with the secret later. Sizes and times of
// packets are visible.
package secret
