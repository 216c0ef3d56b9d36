// SPDX-License-Identifier: Apache-2.0

// Package program uses the whole public API with explicit types, as a program that embeds a node
// would. If a change stops this package from compiling, it would also break such programs.
package program
