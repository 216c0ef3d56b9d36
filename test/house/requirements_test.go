// SPDX-License-Identifier: Apache-2.0

//go:build otter

package house

// Only the benchmarks use this module. Since go.mod ignores their directory, "go mod tidy" would
// remove the requirement without this import.
import _ "github.com/maypok86/otter/v2"
