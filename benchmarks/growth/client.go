// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"strconv"
	"time"

	"lateral/internal/redis/wire"
)

// A thinClient discards replies as it reads them, so that a long one costs it little beside the server.
type thinClient struct {
	net.Conn
	in    *bufio.Reader
	out   wire.Writer
	first []byte // the first string of the last replies, if it is short
	texts int    // how many strings they had
}

func dialThin(socket string) (*thinClient, error) {
	conn, err := net.Dial("unix", socket)
	return &thinClient{Conn: conn, in: bufio.NewReaderSize(conn, 64<<10)}, err
}

// do sends requests together, and reads their replies. An error reply is an error.
func (c *thinClient) do(requests ...[]string) error {
	c.out.Truncate(0)
	c.texts = 0
	for _, words := range requests {
		c.out.Bulks(words)
	}
	c.SetDeadline(time.Now().Add(*timeout))
	if _, err := c.Write(c.out.B); err != nil {
		return err
	}
	for _, words := range requests {
		if err := c.discardReply(); err != nil {
			return fmt.Errorf("%s: %w", words[0], err)
		}
	}
	return nil
}

func (c *thinClient) discardReply() error {
	for left := 1; left > 0; left-- {
		line, err := c.in.ReadSlice('\n')
		if err != nil {
			return err
		}
		kind, rest := line[0], bytes.TrimSpace(line[1:])
		if kind == '-' {
			return fmt.Errorf("%s", rest)
		}
		n, _ := wire.ParseInt(rest)
		switch {
		case kind == '*':
			left += max(int(n), 0)
		case kind == '$' && n >= 0:
			err = c.discardText(int(n))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *thinClient) discardText(length int) error {
	c.texts++
	if c.texts == 1 && length <= 64 {
		text, _ := c.in.Peek(length) // Discard has the error
		c.first = append(c.first[:0], text...)
	}
	_, err := c.in.Discard(length + len("\r\n"))
	return err
}

// scanAll goes through the database with a COUNT, and returns how many keys came.
func (c *thinClient) scanAll(count int) (keys int, err error) {
	for cursor, more := "0", true; more; more = cursor != "0" {
		err = c.do([]string{"SCAN", cursor, "COUNT", strconv.Itoa(count)})
		if err != nil {
			return 0, err
		}
		cursor = string(c.first)
		keys += c.texts - 1
	}
	return keys, nil
}
