// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Count defines a flag for a positive number.
func Count(flags *flag.FlagSet, n *int, name string, value int, usage string) {
	*n = value
	flags.Func(name, fmt.Sprintf("%s (default %d)", usage, value), func(text string) (err error) {
		*n, err = parseCount(text)
		return err
	})
}

// Counts defines a flag for a comma-separated list of positive numbers.
func Counts(flags *flag.FlagSet, list *[]int, name string, value []int, usage string) {
	*list = value
	shown := strings.ReplaceAll(strings.Trim(fmt.Sprint(value), "[]"), " ", ",")
	flags.Func(name, fmt.Sprintf("%s (default %s)", usage, shown), func(text string) error {
		*list = nil
		for word := range strings.SplitSeq(text, ",") {
			n, err := parseCount(word)
			if err != nil {
				return err
			}
			*list = append(*list, n)
		}
		return nil
	})
}

func parseCount(text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		return 0, fmt.Errorf("%q is no positive number", text)
	}
	return n, nil
}

// Choice defines a flag for a comma-separated subset of all. The chosen names are stored in list,
// in the same order as in all. The default is the current content of list, or every name if list is
// empty.
func Choice(flags *flag.FlagSet, list *[]string, name string, all []string, usage string) {
	usage += ": some of " + strings.Join(all, ",")
	if len(*list) == 0 {
		*list = all
	} else {
		usage += " (default " + strings.Join(*list, ",") + ")"
	}
	flags.Func(name, usage, func(text string) error {
		chosen := strings.Split(text, ",")
		for _, word := range chosen {
			if !slices.Contains(all, word) {
				return fmt.Errorf("%q is none of %s", word, strings.Join(all, ","))
			}
		}
		*list = slices.DeleteFunc(slices.Clone(all), func(word string) bool { return !slices.Contains(chosen, word) })
		return nil
	})
}
