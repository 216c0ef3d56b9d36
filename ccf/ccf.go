// SPDX-License-Identifier: Apache-2.0

// Package ccf parses cache.ccf files for lateral.Config.
package ccf

import "lateral/internal/base/ccf"

// A Source is the name and the content of a file.
type Source = ccf.Source

// A Config is the validated configuration of one service.
type Config = ccf.Config

// Parse parses the files of one service.
func Parse(files ...Source) (*Config, error) { return ccf.Parse(files...) }
