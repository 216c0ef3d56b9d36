// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
	"lateral/web"
)

// A target is a key in a region of a node.
type target struct {
	node   *node
	region string
	key    string
}

// An action is one request about a key. It returns the answer as text.
type action func(target) (string, error)

// perform does actions in turn until one fails, and joins their answers.
func (at target) perform(actions ...action) (string, error) {
	var answers []string
	for _, act := range actions {
		answer, err := act(at)
		if err != nil {
			return "", fmt.Errorf("%s, key %q of %s: %w", at.node, at.key, at.region, err)
		}
		answers = append(answers, answer)
	}
	return strings.Join(answers, " | "), nil
}

func (at target) redis(name string, args ...any) (any, error) {
	return at.node.resp[at.region].Do(at.node.T.Context(), append([]any{name, at.key}, args...)...).Result()
}

func (at target) http(cmd cache.Command) (cache.Reply, error) {
	cmd.Region = at.region
	return at.node.HTTP.Do(at.node.T.Context(), cmd)
}

// command is a Redis command whose first argument is the key.
func command(name string, args ...any) action {
	return func(at target) (string, error) {
		reply, err := at.redis(name, args...)
		return fmt.Sprint(reply), err
	}
}

// members returns the sorted members of a set.
func members(at target) (string, error) {
	all, err := at.node.resp[at.region].SMembers(at.node.T.Context(), at.key).Result()
	slices.Sort(all)
	return fmt.Sprint(all), err
}

// fields reads a hash as sorted names and values.
func fields(at target) (string, error) {
	all, err := at.node.resp[at.region].HGetAll(at.node.T.Context(), at.key).Result()
	return fmt.Sprint(all), err
}

const day = 24 * time.Hour

// days returns a TTL in seconds that daysLeft reads as n for the next twelve hours.
func days(n int) int { return int((time.Duration(n)*day + day/2).Seconds()) }

func daysLeft(at target) (string, error) {
	ttl, err := at.node.resp[at.region].TTL(at.node.T.Context(), at.key).Result()
	if ttl < 0 {
		return "no TTL", err
	}
	return fmt.Sprint(int(ttl/day), " days"), err
}

func fieldDaysLeft(field string) action {
	return func(at target) (string, error) {
		seconds, err := at.node.resp[at.region].HTTL(at.node.T.Context(), at.key, field).Result()
		if err != nil || seconds[0] < 0 {
			return "no TTL", err
		}
		return fmt.Sprint(seconds[0]/int64(day.Seconds()), " days"), nil
	}
}

// put stores a value over HTTP.
func put(value string, attr *cache.Attributes) action {
	return func(at target) (string, error) {
		_, err := at.http(cache.Command{Op: cache.Put, Key: at.key, Value: cache.Value{Bytes: value}, Attr: attr})
		return "", err
	}
}

// get reads a value over HTTP, with its TTLs and tags. In the tags, it replaces the key's name with "KEY".
func get(at target) (string, error) {
	rep, err := at.http(cache.Command{Op: cache.Get, Key: at.key})
	if err != nil || !rep.Found {
		return gone, err
	}
	text, attr := rep.Element.Value.Bytes, rep.Element.Attr
	if !attr.Eternal {
		text += fmt.Sprintf(" life=%v idle=%v", attr.MaxLife, attr.MaxIdle)
	}
	for _, tag := range cache.SplitTags(attr.Tags) {
		text += " #" + strings.ReplaceAll(tag, at.key, "KEY")
	}
	return text, nil
}

// putTagged stores a value with a tag of its own, and one that it shares with other keys.
func putTagged(at target) (string, error) {
	tags, err := cache.JoinTags("common", "of-"+at.key)
	if err != nil {
		return "", err
	}
	return put("tagged", &cache.Attributes{Tags: tags})(at)
}

func removeTag(at target) (string, error) {
	_, err := at.http(cache.Command{Op: cache.RemoveTag, Key: "of-" + at.key})
	return "", err
}

func removeGroup(at target) (string, error) {
	group, _, _ := cache.SplitGroup(at.key)
	_, err := at.http(cache.Command{Op: cache.RemoveGroup, Key: group})
	return "", err
}

func removePrefix(at target) (string, error) {
	prefix, _, _ := strings.Cut(at.key, ":")
	_, err := at.http(cache.Command{Op: cache.RemovePrefix, Key: prefix + ":"})
	if errors.Is(err, web.ErrRequest) { // the latest release lacks the option, and takes the colon for a prefix
		_, err = at.http(cache.Command{Op: cache.Remove, Key: prefix + ":"})
	}
	return "", err
}

func script(source string, args ...any) action {
	return func(at target) (string, error) {
		reply, err := at.node.resp[at.region].Eval(at.node.T.Context(), source, []string{at.key}, args...).Result()
		return fmt.Sprint(reply), err
	}
}

// transaction runs commands, in which @ stands for the key, between MULTI and EXEC.
func transaction(commands ...string) action {
	return func(at target) (string, error) {
		ctx := at.node.T.Context()
		_, err := at.node.resp[at.region].TxPipelined(ctx, func(tx redis.Pipeliner) error {
			for _, text := range commands {
				var args []any
				for word := range strings.FieldsSeq(text) {
					args = append(args, strings.ReplaceAll(word, "@", at.key))
				}
				tx.Do(ctx, args...)
			}
			return nil
		})
		return "", err
	}
}

// xgroup returns an action that runs XGROUP subcommand on the key.
func xgroup(subcommand string, args ...any) action {
	return func(at target) (string, error) {
		request := append([]any{"XGROUP", subcommand, at.key}, args...)
		return at.node.resp[at.region].Do(at.node.T.Context(), request...).Text()
	}
}

// claim makes an entry pending in the group g.
func claim(id string) action { return command("XCLAIM", "g", "worker", 0, id, "FORCE", "JUSTID") }

// must performs actions and returns their answers. An error fails the test.
func must(t *testing.T, at target, actions ...action) string {
	t.Helper()
	answer, err := at.perform(actions...)
	if err != nil {
		t.Fatal(err)
	}
	return answer
}

// awaitAnswer repeats actions until their answer is want.
func awaitAnswer(t *testing.T, at target, want string, actions ...action) {
	t.Helper()
	lab.Eventually(t, lab.MaxWait, func() error {
		got, err := at.perform(actions...)
		if err == nil && got != want {
			return fmt.Errorf("%s, key %q of %s: got %q, want %q", at.node, at.key, at.region, got, want)
		}
		return err
	})
}
