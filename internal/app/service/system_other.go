// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package service

func disableCoreDumps() error { return nil }

func writable(string) bool { return true }

func readableByAll(string) bool { return false }
