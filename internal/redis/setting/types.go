// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/storage/eviction"
)

// A Value is a setting's value that its Type has parsed and validated.
type Value struct {
	Text   string // as CONFIG GET shows it
	Number int64  // the numeric value of an integer, size or file mode
}

// A Type defines the syntax of a setting's values.
type Type struct {
	// Parse validates a value. Its errors are worded as in Redis's CONFIG SET.
	Parse       func(text string) (Value, error)
	Placeholder string // represents the value in help texts, such as SIZE
	// Expected describes a valid value. It completes the message "this is not …" for an invalid flag
	// or configuration line. If it is "", the error from Parse is shown instead.
	Expected string
	// Several means that a configuration line may have several words as its value. Integer means
	// that the line must write its number as Redis requires, without a plus sign or leading zeros.
	Several, Integer bool
	// Path means that a relative path in a redis.conf is resolved against that file's dir setting.
	Path bool

	cumulative bool // a new value lists only the parts that it changes
}

func integer(least, most int64) Type {
	parse := func(text string) (Value, error) {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return Value{}, errors.New("argument couldn't be parsed into an integer")
		}
		if n < least || n > most {
			return Value{}, fmt.Errorf("argument must be between %d and %d inclusive", least, most)
		}
		return Value{strconv.FormatInt(n, 10), n}, nil
	}
	return Type{Parse: parse, Placeholder: "N", Expected: fmt.Sprintf("a number from %d to %d", least, most), Integer: true}
}

// oneOf returns a Type that accepts any word of a space-separated list, ignoring case.
func oneOf(list string) Type {
	words := strings.Fields(list)
	parse := func(text string) (Value, error) {
		text = strings.ToLower(text)
		if !slices.Contains(words, text) {
			return Value{}, errors.New("argument(s) must be one of the following: " + strings.Join(words, ", "))
		}
		return Value{Text: text}, nil
	}
	t := Type{Parse: parse, Placeholder: strings.Join(words, "|"), Expected: "one of " + strings.Join(words, ", ")}
	if len(words) > 3 {
		t.Placeholder = "WORD"
	}
	return t
}

func text(placeholder string) Type {
	return Type{Placeholder: placeholder, Parse: func(text string) (Value, error) { return Value{Text: text}, nil }}
}

func path(placeholder string) Type {
	t := text(placeholder)
	t.Path = true
	return t
}

// validatedBy returns a Type that validates a value with another package's parser, and stores the
// text unchanged.
func validatedBy[T any](placeholder string, parse func(string) (T, error)) Type {
	return Type{Placeholder: placeholder, Parse: func(text string) (Value, error) {
		_, err := parse(text)
		return Value{Text: text}, err
	}}
}

func ofEviction(name, placeholder string) Type {
	return Type{Placeholder: placeholder, Parse: func(text string) (Value, error) {
		text, err := eviction.Canonical(name, text)
		return Value{Text: text}, err
	}}
}

var (
	yesOrNo   = oneOf("yes no")
	port      = integer(0, math.MaxUint16)
	file      = path("FILE")
	directory = path("DIR")
	addresses = Type{Placeholder: "ADDR", Several: true, Parse: file.Parse} // the addresses are parsed by package redisconf

	// A size is shown in bytes, because 1g is 10^9 bytes here, as in Redis, but 2^30 in --maxmemory and in a cache.ccf.
	size = Type{Placeholder: "SIZE", Expected: "a size: a whole number of bytes, or one with kb, mb or gb", Parse: func(text string) (Value, error) {
		n, err := eviction.ParseSize(text)
		return Value{strconv.FormatInt(n, 10), n}, err
	}}
	mode = Type{Placeholder: "MODE", Expected: "an octal mode up to 777, such as 770 for the owner and the group", Parse: func(text string) (Value, error) {
		n, err := strconv.ParseUint(text, 8, 9)
		return Value{text, int64(n)}, err
	}}
	classes = Type{Placeholder: "CLASSES", Parse: func(text string) (Value, error) {
		chosen, err := Classes(text)
		return Value{Text: formatClasses(chosen)}, err
	}}
	outputLimits = Type{Placeholder: "LIMITS", Several: true, cumulative: true, Parse: func(text string) (Value, error) {
		limits, err := ClassOutputLimits{}.With(text)
		if err != nil {
			return Value{}, err
		}
		return Value{Text: limits.String()}, nil
	}}
)

var (
	dnsName    = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,252}$`)
	mistypedIP = regexp.MustCompile(`\.[0-9]+\.?$`) // no top-level domain is a number
	masterName = regexp.MustCompile(`^[!-~]{1,128}$`)

	// hostOrIP accepts an address that clients can connect to, or "" for the default.
	hostOrIP = Type{Placeholder: "HOST", Expected: "the IP address or DNS name of one host, without a port", Parse: func(text string) (Value, error) {
		ip, err := netip.ParseAddr(text)
		switch {
		case err == nil && !ip.IsUnspecified() && ip.Zone() == "":
			return Value{Text: ip.Unmap().String()}, nil
		case text == "", err != nil && dnsName.MatchString(text) && !mistypedIP.MatchString(text):
			return Value{Text: text}, nil
		}
		return Value{}, errors.New("argument must be an IP address or a DNS name")
	}}
	masterNames = Type{Placeholder: "NAME", Expected: "1 to 16 names of at most 128 ASCII characters", Several: true, Parse: func(text string) (Value, error) {
		names := strings.Fields(strings.ReplaceAll(text, ",", " "))
		if len(names) == 0 || len(names) > 16 || slices.ContainsFunc(names, func(name string) bool { return !masterName.MatchString(name) }) {
			return Value{}, errors.New("argument must be 1 to 16 names")
		}
		return Value{Text: strings.Join(names, " ")}, nil
	}}
)
