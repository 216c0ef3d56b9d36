// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package disk

import (
	"os"
	"time"
)

func creationTime(*os.File) time.Time { return time.Time{} }
