// SPDX-License-Identifier: Apache-2.0

//go:build !race

package collection

// loans is empty and records nothing in builds without the race detector. It must not be the last
// field of a struct, where the compiler would add padding for it.
type loans struct{}

func (*loans) active() bool                         { return false }
func (*loans) begin()                               {}
func (*loans) end()                                 {}
func (*loans) text(s string) string                 { return s }
func (*loans) collection(c *Collection) *Collection { return c }
