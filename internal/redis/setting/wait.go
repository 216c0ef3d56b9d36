// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"errors"
	"strings"
	"time"
)

const never = "never"

// waitOrNever is a duration of at least a second, or the word never. Value.Number is the duration in
// nanoseconds, and negative for never.
var waitOrNever = Type{Placeholder: "DUR", Expected: "a time of at least 1s with its unit, such as 30s, or never", Parse: func(text string) (Value, error) {
	if strings.EqualFold(text, never) {
		return Value{never, -1}, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < time.Second {
		return Value{}, errors.New("argument must be a time of at least 1s with its unit, such as 30s, or never")
	}
	return Value{WaitText(d), int64(d)}, nil
}}

// MaxDownAfter is the largest value of DownAfter. A failover must end well before the commands that wait for it time out.
const MaxDownAfter = 20 * time.Second

const expectedSilence = "a time from 500ms to 20s with its unit, such as 2s"

// silence is the type of DownAfter. Value.Number is the duration in nanoseconds.
var silence = Type{Placeholder: "DUR", Expected: expectedSilence, Parse: func(text string) (Value, error) {
	d, err := time.ParseDuration(text)
	if err != nil || d < 500*time.Millisecond || d > MaxDownAfter {
		return Value{}, errors.New("argument must be " + expectedSilence)
	}
	return Value{d.String(), int64(d)}, nil
}}

// WaitText formats a value of TakeoverAfter as CONFIG GET shows it. A negative duration means never.
func WaitText(d time.Duration) string {
	if d < 0 {
		return never
	}
	return d.String()
}

// IsLongerWait reports whether a is a longer wait than b. Both are values of TakeoverAfter.
func IsLongerWait(a, b string) bool {
	first, errFirst := waitOrNever.Parse(a)
	second, errSecond := waitOrNever.Parse(b)
	// As an unsigned number, the negative value for never is larger than any duration.
	return errFirst == nil && errSecond == nil && uint64(first.Number) > uint64(second.Number)
}
