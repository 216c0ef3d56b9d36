// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"lateral/internal/redis/wire"
)

const errNoLogin = wire.Error("NOAUTH Authentication required.")

// admit waits until the client may be connected to the source. If Lateral requires a login, it refuses all other
// requests, and returns the login for the source. Lateral's password therefore protects the source's keys too,
// even if the source has none. admit also answers the health checks of proxies, which the source does not know.
func (r *relay) admit() (login []string, err error) {
	client := r.client.Conn
	client.SetDeadline(time.Now().Add(loginTimeout))
	defer client.SetDeadline(time.Time{})
	if secured, ok := client.(*tls.Conn); ok {
		if err := secured.Handshake(); err != nil {
			return nil, err
		}
	}
	if !r.client.NeedsLogin {
		client.SetDeadline(time.Time{})
	}
	defer context.AfterFunc(r.period.hungUp, func() { client.SetDeadline(time.Now()) })()
	for r.client.NeedsLogin || r.startsCheck() {
		words, err := readRequest(r.in, io.Discard)
		if err != nil {
			return nil, err
		}
		reply := fmt.Appendf(nil, "-%s\r\n", errNoLogin)
		if words != nil && strings.EqualFold(words[0], checkCommand) {
			reply = r.client.AnswerCheck(words)
		} else if words != nil {
			if login, err = r.translate(words); err == nil {
				return login, nil
			}
			reply = fmt.Appendf(nil, "-%s\r\n", err)
		}
		if _, err := client.Write(reply); err != nil {
			return nil, err
		}
	}
	_, err = r.in.Peek(1)
	return nil, err
}

// startsCheck waits for the next request, and reports whether it is LATERAL.CHECK.
func (r *relay) startsCheck() bool {
	const arrayStart = len("*2\r\n$13\r\n")
	r.in.Peek(1)
	arrived, _ := r.in.Peek(min(r.in.Buffered(), arrayStart+len(checkCommand)))
	text := strings.ToLower(string(arrived))
	return strings.HasPrefix(text, checkCommand) || strings.HasSuffix(text, "\r\n$13\r\n"+checkCommand) && text[0] == '*'
}

// translate checks the credentials in an AUTH or HELLO request against Lateral's users, and returns the request
// for the source. A moved application has Lateral's password for the user default, so that password is
// replaced by the source's. Other users must have the same password on both sides.
func (r *relay) translate(login []string) (forSource []string, refusal error) {
	words := login
	if len(words) == 2 && strings.EqualFold(words[0], "auth") {
		words = []string{words[0], "default", words[1]}
	}
	at := indexOfUser(words)
	if at < 0 {
		return login, errNoLogin
	}
	if err := r.client.CheckLogin(words[at], words[at+1]); err != nil {
		return login, err
	}
	source := &r.period.Source
	if words[at] != "default" || source.User != "" || !r.client.NeedsLogin {
		return login, nil
	}
	words[at+1] = source.Password // a source without a password accepts any
	return words, nil
}

// indexOfUser returns the index of the user name in an AUTH or HELLO request, or -1. The password follows it.
func indexOfUser(words []string) int {
	for i := 0; i+2 < len(words); i += 2 {
		if strings.EqualFold(words[i], "auth") {
			return i + 1
		}
	}
	return -1
}

// logInAtSource sends the client's first login. If the source refuses it, the client gets that reply and is
// disconnected, because it would otherwise act as the source's user default.
func (r *relay) logInAtSource(source net.Conn, replies *bufio.Reader, login []string) error {
	source.SetDeadline(time.Now().Add(loginTimeout))
	defer source.SetDeadline(time.Time{})
	defer context.AfterFunc(r.period.hungUp, func() { source.SetDeadline(time.Now()) })()
	writeRequest(r.out, login)
	r.out.Flush() // an error also fails the read
	first, err := replies.Peek(1)
	if err != nil || first[0] != '-' {
		return err
	}
	refusal, _ := replies.ReadSlice('\n')
	r.client.Conn.Write(refusal)
	return errors.New("the source has refused the login")
}
