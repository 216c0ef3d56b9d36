// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package vfs

import (
	"context"
	"os"
)

// Only Linux can report whether another process has a file open, so other systems free files at
// once.

func RemoveGradually(path string) error     { return os.Remove(path) }
func RenameGradually(from, to string) error { return os.Rename(from, to) }
func CloseGradually(f *os.File)             { f.Close() }
func FreesGradually(string) bool            { return false }
func PendingFrees(string) int64             { return 0 }
func AwaitFrees(context.Context)            {}
