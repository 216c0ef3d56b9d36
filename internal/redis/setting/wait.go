// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"errors"
	"time"
)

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
