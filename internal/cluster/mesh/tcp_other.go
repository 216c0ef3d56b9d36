// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package mesh

import (
	"net"
	"time"
)

func leastTrip(net.Conn) time.Duration { return 0 }

func limitUnsent(net.Conn) {}
