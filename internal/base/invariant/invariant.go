// SPDX-License-Identifier: Apache-2.0

// Package invariant lets code assert conditions that must always hold. A checking build panics if
// one is violated:
//
//	if invariant.Enabled {
//		invariant.Check(next > l.end, "the position falls from %d to %d", l.end, next)
//	}
//
// A checking build is one with the race detector, or with the tag "invariants". Other builds
// compile the block to nothing, so a check may be expensive. A check must have no side effects. It
// must not validate input from a client, a peer or a file, because bad input must cause an error in
// every build.
package invariant

import "fmt"

// A Violation is the panic value of a failed check.
type Violation string

func (v Violation) Error() string { return "invariant violated: " + string(v) }

// Check panics with a Violation unless holds is true. It does so in every build, so that a test can
// call a checking function directly. Shipped code calls it only under Enabled.
func Check(holds bool, format string, args ...any) {
	if !holds {
		Fail(format, args...)
	}
}

// Fail panics with a Violation. Use it in hot paths, where evaluating the arguments of Check would
// allocate.
func Fail(format string, args ...any) { panic(Violation(fmt.Sprintf(format, args...))) }

// Catch runs f, and returns the Violation with which it panics, or "" if it does not panic. It is
// for testing checks.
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
