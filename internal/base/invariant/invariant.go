// SPDX-License-Identifier: Apache-2.0

// Package invariant lets code state what always holds, and stops a checking build where it does not:
//
//	if invariant.Enabled {
//		invariant.Check(next > l.end, "the position falls from %d to %d", l.end, next)
//	}
//
// A checking build is one with the race detector, or with the tag "invariants". Other builds compile
// the block to nothing, so a check may be expensive. It must have no effect, and must not test input
// from a client, a peer or a file, which gets an error in every build.
package invariant

import "fmt"

// A Violation is the value of the panic of a failed check.
type Violation string

func (v Violation) Error() string { return "invariant violated: " + string(v) }

// Check panics with a Violation unless holds is true. It does so in every build, so that a test can
// call a checking function directly. Shipped code calls it only under Enabled.
func Check(holds bool, format string, args ...any) {
	if !holds {
		Fail(format, args...)
	}
}

// Fail is a Check that does not hold. It is for hot paths, where the arguments of Check would allocate.
func Fail(format string, args ...any) { panic(Violation(fmt.Sprintf(format, args...))) }

// Catch runs f and returns the violation with which it panics, or "". It is for the tests of checks.
func Catch(f func()) (violation Violation) {
	defer func() {
		switch value := recover().(type) {
		case nil:
		case Violation:
			violation = value
		default:
			panic(value)
		}
	}()
	f()
	return ""
}
