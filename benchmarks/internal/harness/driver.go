// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"
)

// MaxLine bounds a question and an answer, in bytes.
const MaxLine = 32 << 20

// A Driver is a process that embeds a system. It answers each line of its standard input with a line of output, which
// begins with "error " if the question has failed.
type Driver struct {
	*Process
	requests *os.File
	answers  *bufio.Scanner
}

// Drive starts a driver, whose standard error is appended to a file.
func (r *Run) Drive(name, log string, cmd *exec.Cmd) (*Driver, error) {
	// The pipes of package exec would be closed at the exit, with the last answer unread.
	// Of these pipes, the garbage collector closes this program's ends.
	stdin, questions, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close()
	answers, stdout, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdout.Close()
	cmd.Stdin, cmd.Stdout = stdin, stdout
	p, err := r.Launch(name, log, cmd)
	if err != nil {
		return nil, err
	}
	d := &Driver{Process: p, requests: questions, answers: bufio.NewScanner(answers)}
	d.answers.Buffer(nil, MaxLine)
	return d, nil
}

// Ready waits for a first line "ready".
func (d *Driver) Ready() error {
	answer, err := d.answer("(start)", 2*time.Minute)
	if err == nil && answer != "ready" {
		err = fmt.Errorf("%s did not become ready but said %q", d.Name, answer)
	}
	return err
}

// Tell sends a question without waiting. Numbers reads its answer.
func (d *Driver) Tell(format string, args ...any) (question string) {
	question = fmt.Sprintf(format, args...)
	fmt.Fprintln(d.requests, question) // after a failure there is no answer, which reports it
	return question
}

// answer reads a line, and kills the process if that takes longer than the limit.
func (d *Driver) answer(question string, limit time.Duration) (string, error) {
	late := time.AfterFunc(limit, d.Kill)
	defer late.Stop()
	if !d.answers.Scan() {
		return "", d.Explain(fmt.Errorf("%s has ended, or took longer than %v for %.60q", d.Name, limit, question))
	}
	text := d.answers.Text()
	if strings.HasPrefix(text, "error ") {
		return "", fmt.Errorf("%s answered %.60q with %s", d.Name, question, text)
	}
	return text, nil
}

// Words sends a question, and returns the words of its answer.
func (d *Driver) Words(limit time.Duration, format string, args ...any) ([]string, error) {
	text, err := d.answer(d.Tell(format, args...), limit)
	return strings.Fields(text), err
}

// Ask sends a question, and returns the numbers of its answer. The answer "ok" has none.
func (d *Driver) Ask(limit time.Duration, format string, args ...any) ([]int64, error) {
	return d.Numbers(d.Tell(format, args...), limit)
}

// Numbers reads the answer to a question that Tell has sent.
func (d *Driver) Numbers(question string, limit time.Duration) (numbers []int64, err error) {
	text, err := d.answer(question, limit)
	if err != nil || text == "ok" {
		return nil, err
	}
	for word := range strings.FieldsSeq(text) {
		n, err := strconv.ParseInt(word, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("%s answered %q with %.100q, where numbers were expected", d.Name, question, text)
		}
		numbers = append(numbers, n)
	}
	if len(numbers) == 0 {
		return nil, fmt.Errorf("%s answered %q with nothing", d.Name, question)
	}
	return numbers, nil
}
