// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package reclaim

import (
	"context"
	"os"
)

// Only Linux can report whether another process has a file open, so other systems free files at
// once.

func Remove(path string) error     { return os.Remove(path) }
func Rename(from, to string) error { return os.Rename(from, to) }
func Close(f *os.File)             { f.Close() }
func IsGradual(string) bool        { return false }
func Pending(string) int64         { return 0 }
func Wait(context.Context)         {}
