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

type relayKey struct{}

// WithRelay returns the context of a caller that waits for this member's copy only until Order.Relays.
func WithRelay(ctx context.Context) context.Context { return context.WithValue(ctx, relayKey{}, true) }

// MayRelay reports whether a context comes from WithRelay.
func MayRelay(ctx context.Context) bool { return ctx.Value(relayKey{}) != nil }
