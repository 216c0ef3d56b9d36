// SPDX-License-Identifier: Apache-2.0

package textfmt

import (
	"strconv"
	"strings"
	"time"
)

// ParseDuration parses a Go duration such as "1h30m", or a whole number of days such as "7d". Go has
// no unit for days, but clusters store values such as "1d,keep=30" in their settings.
func ParseDuration(text string) (time.Duration, error) {
	if number, inDays := strings.CutSuffix(text, "d"); inDays {
		days, err := strconv.ParseUint(number, 10, 16)
		return time.Duration(days) * 24 * time.Hour, err
	}
	return time.ParseDuration(text)
}
