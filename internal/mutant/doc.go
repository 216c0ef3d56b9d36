// SPDX-License-Identifier: Apache-2.0

// Package mutant names the rules that correctness rests on, and lets a test switch one off to
// show that its absence is noticed. A program with one rule off is a mutant.
//
// The switch stands where the rule is implemented:
//
//	if mutant.Off(mutant.TakeNeedsMajority) {
//		return 1
//	}
//
// In a normal build Off is constant false, and the compiler removes the branch. With the build
// tag "mutants", the environment variable LATERAL_MUTANT names the one rule that is off:
//
//	LATERAL_MUTANT=VoteBinds go test -tags mutants ./internal/node
//
// Each rule of rules.go has a test in mutanttest/catchers.go. A new rule gets no switch, but a check
// of package invariant. A switch counts towards the compiler's inlining budget even in a normal
// build, so check a small function on a hot path with -gcflags=-m. Keep it out of the closures of
// a function that other packages inline: there the compiler leaves the call of Off in the program.
//
// These commands run all mutants, and one:
//
//	LATERAL_FULL=1 go test ./internal/testutil/sim ./internal/consensus -run '^TestMutants'
//	LATERAL_FULL=1 go test ./internal/testutil/sim -run TestMutants/VoteBinds
package mutant

// A Rule is something that the code must do. Its value is the name of its constant.
type Rule string

// Env is the environment variable that names the rule to switch off.
const Env = "LATERAL_MUTANT"
