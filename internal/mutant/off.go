// SPDX-License-Identifier: Apache-2.0

//go:build !mutants

package mutant

// Off reports whether a rule is switched off, which in this build none is.
func Off(Rule) bool { return false }
