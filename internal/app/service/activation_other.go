// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package service

import "os"

func checkListening(*os.File) error { return nil }
