// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"errors"

	"github.com/anishathalye/porcupine"
)

// maxSearch limits the number of steps in porcupine's search. A timeout would not work, because
// virtual time does not advance during the search. Each unanswered call doubles the search space.
const maxSearch = 2_000_000

var (
	errIllegal   = errors.New("the history is not linearizable")
	errUndecided = errors.New("the search for an order of the history has reached its limit")
)

// checkLinearizable returns nil if it finds a linearization of the history within limit steps.
func checkLinearizable(model porcupine.Model, history []porcupine.Operation, limit int) error {
	steps, bounded := 0, model
	bounded.Step = func(state, input, output any) (bool, any) {
		steps++
		if steps > limit {
			return false, state
		}
		return model.Step(state, input, output)
	}
	switch {
	case porcupine.CheckOperations(bounded, history):
		return nil
	case steps > limit:
		return errUndecided
	}
	return errIllegal
}
