// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/storage/eviction"
)

// This file parses and formats the value of client-output-buffer-limit.

// A ClassOutputLimit is the output limit of one class of clients. A client is closed if it has Hard bytes
// unread, or Soft bytes for more than Seconds. A size of 0 means no limit.
type ClassOutputLimit struct{ Hard, Soft, Seconds int64 }

// ClassOutputLimits holds a limit for each class of clients.
type ClassOutputLimits struct{ Normal, Replica, PubSub ClassOutputLimit }

func (l ClassOutputLimit) String() string { return fmt.Sprint(l.Hard, l.Soft, l.Seconds) }

func (c ClassOutputLimits) String() string {
	return fmt.Sprintf("normal %v slave %v pubsub %v", c.Normal, c.Replica, c.PubSub)
}

// With returns a copy of c in which the classes listed in text are replaced. An example of text is
// "pubsub 32mb 8mb 60".
func (c ClassOutputLimits) With(text string) (*ClassOutputLimits, error) {
	byName := map[string]*ClassOutputLimit{"normal": &c.Normal, "slave": &c.Replica, "replica": &c.Replica, "pubsub": &c.PubSub}
	for words := range slices.Chunk(strings.Fields(strings.ToLower(text)), 4) {
		if len(words) != 4 {
			return nil, errors.New("each class needs a hard limit, a soft limit and its seconds")
		}
		class := byName[words[0]]
		if class == nil {
			return nil, errors.New("the classes are normal, replica and pubsub")
		}
		hard, errHard := eviction.ParseSize(words[1])
		soft, errSoft := eviction.ParseSize(words[2])
		seconds, err := strconv.ParseUint(words[3], 10, 31)
		*class = ClassOutputLimit{hard, soft, int64(seconds)}
		if errors.Join(errHard, errSoft, err) != nil {
			return nil, errors.New("write two sizes and a number of seconds, such as 32mb 8mb 60")
		}
	}
	return &c, nil
}
