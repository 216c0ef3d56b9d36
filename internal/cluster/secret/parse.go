// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/textfmt"
)

// The limits of a file.
const (
	maxFile    = 16 << 10 // bytes, including comments
	maxSecrets = 8        // a rotation needs two; each costs a check per packet and link
)

// Errors about the contents or permissions of a file. Parse and Read wrap them.
var (
	ErrWeak  = errors.New("not a secret of 256 random bits")
	ErrLoose = errors.New("others than its owner may read the file")
	ErrFile  = errors.New("not a file of secrets")

	ErrWritable = errors.New("others than its owner may change the file")
)

// Parse parses the contents of a secret file. Errors never quote the contents.
func Parse(text []byte) ([]Secret, error) {
	if len(text) > maxFile {
		return nil, fmt.Errorf("%w: it has more than %d bytes", ErrFile, maxFile)
	}
	var out []Secret
	for i, line := range textfmt.Lines(text) {
		n := i + 1
		if line == "" || line[0] == '#' {
			continue
		}
		s, err := parseLine(line)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		if slices.Contains(out, s) {
			return nil, fmt.Errorf("line %d: %w: the secret %s is there twice; remove one of the two lines", n, ErrFile, s.Fingerprint())
		}
		if len(out) == maxSecrets {
			return nil, fmt.Errorf("line %d: %w: there are more than %d secrets; remove those that no host sends any more", n, ErrFile, maxSecrets)
		}
		out = append(out, s)
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("%w: there is no secret in it", ErrFile)
	}
	return out, nil
}

func parseLine(line string) (s Secret, err error) {
	var b []byte
	switch len(line) {
	case base32NoPad.EncodedLen(Size):
		b, err = base32NoPad.DecodeString(strings.ToUpper(line))
		if err == nil && !strings.EqualFold(base32NoPad.EncodeToString(b), line) {
			err = errors.New("the last character has surplus bits") // probably a typo
		}
	case hex.EncodedLen(Size):
		b, err = hex.DecodeString(line)
	default:
		err = errors.New("wrong length")
	}
	if err != nil {
		return s, fmt.Errorf("%w: it is neither 52 characters of base32 nor 64 of hexadecimal, in UTF-8, alone in the line and without quotes. Passphrases are refused: they can be guessed offline from one recorded announcement", ErrWeak)
	}
	if why := weakness(b); why != "" {
		return s, fmt.Errorf("%w: %s, so it can be guessed", ErrWeak, why)
	}
	copy(s.key[:], b)
	return s, nil
}

// weakness describes why 32 bytes do not look random, or returns "" if they do. Random bytes have
// about 30 distinct values, and so do the differences between neighbours. Fewer than 16 occur with
// a probability of 1 in 10^20.
func weakness(b []byte) string {
	var values, steps [256]bool
	nv, ns, text := 0, 0, true
	for i, c := range b {
		if !values[c] {
			values[c] = true
			nv++
		}
		if step := c - b[(i+len(b)-1)%len(b)]; !steps[step] {
			steps[step] = true
			ns++
		}
		text = text && c >= ' ' && c <= '~'
	}
	switch {
	case text:
		return "it is encoded text"
	case nv < Size/2, ns < Size/2:
		return "it is a pattern"
	}
	return ""
}
