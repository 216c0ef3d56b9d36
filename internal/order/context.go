// SPDX-License-Identifier: Apache-2.0

package order

import "context"

type enteredKey struct{}

// WithEntered returns the context of a caller that holds the gate and has entered a term whenever it
// writes to an ordered region, and that commits its writes itself.
func WithEntered(ctx context.Context) context.Context {
	return context.WithValue(ctx, enteredKey{}, true)
}

// Entered reports whether a context comes from WithEntered.
func Entered(ctx context.Context) bool { return ctx.Value(enteredKey{}) != nil }
