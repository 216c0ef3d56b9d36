// SPDX-License-Identifier: Apache-2.0

package history

import "strconv"

// A Unit is the unit of a chart's values.
type Unit string

// The units.
const (
	Count   Unit = "count"
	Rate    Unit = "rate" // per second
	Ratio   Unit = "ratio"
	Seconds Unit = "seconds"
	Bytes   Unit = "bytes"
)

// Format returns a value with about three significant digits.
func (u Unit) Format(v float64) string {
	switch u {
	case Rate:
		return digits(v) + "/s"
	case Ratio:
		return digits(100*v) + " %"
	case Bytes:
		names := []string{"B", "KiB", "MiB", "GiB"}
		for ; v >= 1024 && len(names) > 1; names = names[1:] {
			v /= 1024
		}
		return digits(v) + " " + names[0]
	case Seconds:
		switch {
		case v > 0 && v < 1e-3:
			return digits(v*1e6) + " µs"
		case v < 1:
			return digits(v*1000) + " ms"
		case v < 120:
			return digits(v) + " s"
		case v < 7200:
			return digits(v/60) + " min"
		}
		return digits(v/3600) + " h"
	}
	return digits(v)
}

func digits(v float64) string {
	if v >= 10 {
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(v, 'g', 2, 64)
}
