// SPDX-License-Identifier: Apache-2.0

package respconn

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// A Reply is a RESP2 or RESP3 reply, or a push message.
type Reply struct {
	Type  byte // the RESP type byte, such as '+' or '$'
	Null  bool
	Text  string  // the content of a string, number or error
	Items []Reply // the elements of an aggregate; in a map, keys and values alternate
}

// brackets maps each aggregate type to the pair of characters that String puts around its items.
var brackets = map[byte]string{'*': "[]", '~': "()", '%': "{}", '>': "><"}

// Read reads one reply. It returns an error if the read fails or the input violates the protocol.
// An error reply from the server is returned as an ordinary Reply.
func Read(in *bufio.Reader) (Reply, error) {
	line, err := in.ReadString('\n')
	if err != nil {
		return Reply{}, err
	}
	r := Reply{Type: line[0]}
	rest, ended := strings.CutSuffix(line[1:], "\r\n")
	if !ended {
		return r, malformed(line)
	}
	if strings.IndexByte("+-:,#(_", r.Type) >= 0 {
		r.Text, r.Null = rest, r.Type == '_'
		return r, nil
	}
	// The remaining types, bulk strings and aggregates, start with a length. A length of -1 is the
	// null of RESP2.
	n, err := strconv.Atoi(rest)
	switch {
	case err != nil, n < -1, strconv.Itoa(n) != rest, !r.isBulk() && brackets[r.Type] == "":
		err = malformed(line)
	case n == -1:
		r.Null = true
	case r.isBulk():
		r.Text, err = readBulk(in, n)
	default:
		r.Items, err = readItems(in, n, r.itemsPerEntry())
	}
	return r, err
}

func malformed(line string) error { return fmt.Errorf("no reply begins with %.100q", line) }

func (r Reply) isBulk() bool { return r.Type == '$' || r.Type == '=' }

func (r Reply) itemsPerEntry() int {
	if r.Type == '%' {
		return 2
	}
	return 1
}

func readBulk(in *bufio.Reader, n int) (string, error) {
	var text strings.Builder
	text.Grow(min(n, 1<<20))
	for text.Len() < n {
		piece, err := in.Peek(min(n-text.Len(), in.Size()))
		if err != nil {
			return "", err
		}
		text.Write(piece)
		in.Discard(len(piece))
	}
	var end [2]byte
	if _, err := io.ReadFull(in, end[:]); err != nil {
		return "", err
	}
	if string(end[:]) != "\r\n" {
		return "", fmt.Errorf("a string of %d bytes goes on with %q", n, end)
	}
	return text.String(), nil
}

func readItems(in *bufio.Reader, entries, itemsPerEntry int) ([]Reply, error) {
	items := make([]Reply, 0, min(entries, 1024))
	for len(items)/itemsPerEntry < entries {
		item, err := Read(in)
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// String returns the reply in the format that tests compare: text for a string, #1 for an integer,
// -ERR text, nil, [array], (set), {map} and >push<.
func (r Reply) String() string {
	switch {
	case r.Type == ':':
		return "#" + r.Text
	case r.Items != nil:
		pair := brackets[r.Type]
		return pair[:1] + r.join(Reply.String, " ") + pair[1:]
	}
	return r.Plain()
}

// Plain returns the reply as text, with no # before integers and no brackets around aggregates.
func (r Reply) Plain() string {
	switch {
	case r.Null:
		return "nil"
	case r.Type == '-':
		return "-" + r.Text
	case r.Items != nil:
		return r.join(Reply.Plain, " ")
	}
	return r.Text
}

// Wire returns the bytes that the reply was read from.
func (r Reply) Wire() string {
	switch {
	case r.Null && r.Type != '_':
		return fmt.Sprintf("%c-1\r\n", r.Type)
	case r.isBulk():
		return fmt.Sprintf("%c%d\r\n%s\r\n", r.Type, len(r.Text), r.Text)
	case r.Items != nil:
		return fmt.Sprintf("%c%d\r\n%s", r.Type, len(r.Items)/r.itemsPerEntry(), r.join(Reply.Wire, ""))
	}
	return fmt.Sprintf("%c%s\r\n", r.Type, r.Text)
}

func (r Reply) join(show func(Reply) string, separator string) string {
	texts := make([]string, len(r.Items))
	for i, item := range r.Items {
		texts[i] = show(item)
	}
	return strings.Join(texts, separator)
}
