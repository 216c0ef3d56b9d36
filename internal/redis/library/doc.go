// SPDX-License-Identifier: Apache-2.0

// Package library holds the function libraries of FUNCTION LOAD, and keeps them equal on all hosts.
//
// A Library is one source text with its functions, a Set is all libraries at one moment, and a
// Registry holds a host's current Set. Package script compiles and runs the code.
//
// # Storage
//
// Each library is one entry of the shared settings (package settingstore), and not a key. So no flush,
// eviction or tier can touch it, and light hosts have it too.
//
// A change is acknowledged when all in-sync replicas and light hosts have it in force, and the healthy
// disks of the connected hosts, of which there must be one, have stored it. Any other host receives
// the change before it receives a lease. While a change is in progress, one host may already run the
// new code and another the old. Replicas cannot diverge because of that, since the log holds the
// results of a call.
//
// Loading unchanged code stores nothing, unless the library has variables to reset, or a failed host
// may hold an unsent change of that library (change.go).
//
// # Format
//
// The entry's name is "function/" and the name of the library. Its value is a sequence of
// length-prefixed texts: the source, and then for each function its name, its flags separated by
// spaces, and its description after a "+", or an empty text if it has none. A host can therefore
// list and find functions without running any code.
package library
