// SPDX-License-Identifier: Apache-2.0

// Package outputlimit parses and formats the value of Redis's client-output-buffer-limit setting.
package outputlimit

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// A Limit is the output limit of one class of clients. A client is closed if it has Hard bytes
// unread, or Soft bytes for more than Seconds. A size of 0 means no limit.
type Limit struct{ Hard, Soft, Seconds int64 }

// Classes holds a limit for each class of clients.
type Classes struct{ Normal, Replica, PubSub Limit }

func (l Limit) String() string { return fmt.Sprint(l.Hard, l.Soft, l.Seconds) }

func (c Classes) String() string {
	return fmt.Sprintf("normal %v slave %v pubsub %v", c.Normal, c.Replica, c.PubSub)
}

// With returns a copy of c in which the classes listed in text are replaced. An example of text is
// "pubsub 32mb 8mb 60".
func (c Classes) With(text string) (*Classes, error) {
	byName := map[string]*Limit{"normal": &c.Normal, "slave": &c.Replica, "replica": &c.Replica, "pubsub": &c.PubSub}
	for words := range slices.Chunk(strings.Fields(strings.ToLower(text)), 4) {
		if len(words) != 4 {
			return nil, errors.New("each class needs a hard limit, a soft limit and its seconds")
		}
		class := byName[words[0]]
		if class == nil {
			return nil, errors.New("the classes are normal, replica and pubsub")
		}
		seconds, err := strconv.ParseUint(words[3], 10, 31)
		*class = Limit{parseSize(words[1]), parseSize(words[2]), int64(seconds)}
		if err != nil || class.Hard < 0 || class.Soft < 0 {
			return nil, errors.New("write two sizes and a number of seconds, such as 32mb 8mb 60")
		}
	}
	return &c, nil
}

var units = map[string]int64{"": 1, "b": 1, "k": 1e3, "kb": 1 << 10, "m": 1e6, "mb": 1 << 20, "g": 1e9, "gb": 1 << 30}

// parseSize parses a size such as "32mb" into bytes. It returns -1 if the size is invalid.
func parseSize(word string) int64 {
	digits := strings.TrimRight(word, "kmgb")
	unit := units[word[len(digits):]]
	n, err := strconv.ParseUint(digits, 10, 63)
	if err != nil || unit == 0 || int64(n) > math.MaxInt64/unit {
		return -1
	}
	return int64(n) * unit
}
