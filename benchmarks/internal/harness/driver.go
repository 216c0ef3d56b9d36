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

// MaxLine is the maximum length of a driver's request or response, in bytes.
const MaxLine = 32 << 20

// A Driver is a child process that embeds a system under test. It reads one request per line from
// stdin and writes one response per line to stdout. The response begins with "error " if the
// request failed.
type Driver struct {
	*Process
	requests *os.File
	answers  *bufio.Scanner
}

// Drive starts a driver, and appends its stderr to the file log.
func (r *Run) Drive(name, log string, cmd *exec.Cmd) (*Driver, error) {
	// Create the pipes here, because package exec would close its own pipes when the process exits,
	// possibly before the last response is read. The garbage collector closes this program's ends
	// of the pipes.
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

// Ready waits for the driver's first line of output, which must be "ready".
func (d *Driver) Ready() error {
	answer, err := d.answer("(start)", 2*time.Minute)
	if err == nil && answer != "ready" {
		err = fmt.Errorf("%s did not become ready but said %q", d.Name, answer)
	}
	return err
}

// Tell sends a request without waiting for the response, and returns the request's text. Pass the
// text to Numbers to read the response.
func (d *Driver) Tell(format string, args ...any) (question string) {
	question = fmt.Sprintf(format, args...)
	fmt.Fprintln(d.requests, question) // a failed write is reported later, as a missing response
	return question
}

// answer reads one response. It kills the process if the response takes longer than limit.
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

// Words sends a request and returns the response, split into words.
func (d *Driver) Words(limit time.Duration, format string, args ...any) ([]string, error) {
	text, err := d.answer(d.Tell(format, args...), limit)
	return strings.Fields(text), err
}

// Ask sends a request and returns the numbers in the response. The response "ok" yields no numbers.
func (d *Driver) Ask(limit time.Duration, format string, args ...any) ([]int64, error) {
	return d.Numbers(d.Tell(format, args...), limit)
}

// Numbers reads the response to a request sent with Tell, and returns the numbers in it.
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
