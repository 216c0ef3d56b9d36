// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package service

func trimProgram() {}

func residentBytes() (all, ofFiles int64) { return 0, 0 }

func disableHugePages() {}

func longestHole() int64 { return 0 }
